/**
 * Limits concurrent scrapes, because every page that waits for its reader uses memory. Slots are shared fairly: each
 * client has a maximum, and a new scraper can take the slot of one that has stopped reading.
 */
export interface ScrapeSlotsOptions {
  readonly maximum: number;
  readonly maximumPerClient: number;
  /** A scraper that has read nothing for this long counts as stalled. */
  readonly stallMs: number;
  readonly monotonicMs: () => number;
}

export interface ScrapeSlot extends Disposable {
  /** The scraper does not read at the moment. */
  blocked(): void;
  /** The scraper reads again. */
  resumed(): void;
}

export interface ScrapeSlots {
  /**
   * Returns a slot for a scrape by `client`, or undefined if none is free. `cut` is called when another scraper takes
   * over the slot; it must not throw.
   */
  acquire(client: string, cut: () => void): ScrapeSlot | undefined;
}

interface Place {
  readonly client: string;
  readonly cut: () => void;
  blockedSinceMs: number | undefined;
}

export function createScrapeSlots(options: ScrapeSlotsOptions): ScrapeSlots {
  const places = new Set<Place>();

  function countOf(client: string): number {
    let count = 0;
    for (const place of places) if (place.client === client) count++;
    return count;
  }

  /** Takes away the slot that has been stalled longest, among those that `mayGo` allows. */
  function takeStalled(mayGo: (place: Place) => boolean): boolean {
    const latestMs = options.monotonicMs() - options.stallMs;
    let longest: Place | undefined;
    for (const place of places) {
      const { blockedSinceMs } = place;
      if (blockedSinceMs === undefined || blockedSinceMs > latestMs || !mayGo(place)) continue;
      if (blockedSinceMs < (longest?.blockedSinceMs ?? Infinity)) longest = place;
    }
    if (longest === undefined) return false;
    places.delete(longest);
    longest.cut();
    return true;
  }

  return {
    acquire(client, cut) {
      const own = countOf(client);
      if (own >= options.maximumPerClient) {
        if (!takeStalled((place) => place.client === client)) return undefined;
      } else if (places.size >= options.maximum) {
        // It takes a slot only from clients that have more than this one.
        if (!takeStalled((place) => place.client === client || countOf(place.client) > own)) return undefined;
      }
      const place: Place = { client, cut, blockedSinceMs: undefined };
      places.add(place);
      return {
        blocked: () => void (place.blockedSinceMs ??= options.monotonicMs()),
        resumed: () => void (place.blockedSinceMs = undefined),
        [Symbol.dispose]: () => void places.delete(place),
      };
    },
  };
}
