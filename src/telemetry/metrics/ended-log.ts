/** Remembers series that have ended until each reader knows about them. Without readers, nothing is stored. */
import type { Family } from "./family.ts";
import type { AnySeries } from "./series.ts";
import { hasValue, type MetricFamily, type MetricsReader } from "./snapshot.ts";

export interface EndedLogOptions {
  readonly maximum: number;
  /** Number of the newest series. */
  readonly sequence: () => number;
  /** Entries were dropped before their reader had seen them. */
  readonly onDropped: (count: number) => void;
}

export interface EndedLog {
  push(family: Family, series: AnySeries): void;
  createReader(families: () => readonly MetricFamily[]): MetricsReader;
}

interface Entry {
  readonly family: Family;
  readonly series: AnySeries;
}

export function createEndedLog(options: EndedLogOptions): EndedLog {
  const unreadLists = new Set<Entry[]>();
  return {
    push(family, series) {
      for (const unread of unreadLists) {
        // Dropping half of the entries at once keeps the average cost per entry constant.
        if (unread.length >= options.maximum) {
          const dropped = unread.splice(0, Math.ceil(unread.length / 2));
          options.onDropped(dropped.length);
        }
        unread.push({ family, series });
      }
    },
    createReader(families) {
      const unread: Entry[] = [];
      /** This reader has not seen series with a greater number. */
      let readSequence = 0;
      unreadLists.add(unread);
      return {
        read() {
          // Must come first: reading the families ends series of removed objects.
          const present = families();
          const known = unread.splice(0).filter(({ series }) => series.sequence <= readSequence && hasValue(series));
          // If the same attributes exist again, the new start time is sufficient.
          const ended = known.filter(({ family, series }) => family.successorOf(series) === undefined);
          readSequence = options.sequence();
          return {
            ended: ended.map(({ family, series }) => ({ descriptor: family.descriptor, series })),
            families: present,
          };
        },
        [Symbol.dispose]: () => void unreadLists.delete(unread),
      };
    },
  };
}
