/** The events of a simulation, as a binary heap. Most are timeouts that never fire, so a cancelled one leaves at once. */

const NOT_QUEUED = -1;

class QueuedEvent {
  readonly timeMs: number;
  readonly order: number;
  readonly run: () => void;
  index = NOT_QUEUED;
  readonly #queue: EventQueue;

  constructor(queue: EventQueue, timeMs: number, order: number, run: () => void) {
    this.#queue = queue;
    this.timeMs = timeMs;
    this.order = order;
    this.run = run;
  }

  cancel(): void {
    if (this.index !== NOT_QUEUED) this.#queue.remove(this);
  }

  isBefore(other: QueuedEvent): boolean {
    return this.timeMs === other.timeMs ? this.order < other.order : this.timeMs < other.timeMs;
  }
}

export class EventQueue {
  readonly #heap: QueuedEvent[] = [];
  #count = 0;

  add(timeMs: number, run: () => void): QueuedEvent {
    const event = new QueuedEvent(this, timeMs, this.#count++, run);
    this.#put(event, this.#rise(event, this.#heap.length));
    return event;
  }

  takeFirst(): QueuedEvent | undefined {
    const first = this.#heap[0];
    if (first !== undefined) this.remove(first);
    return first;
  }

  remove(event: QueuedEvent): void {
    const last = this.#heap.pop();
    if (last !== undefined && last !== event) this.#put(last, this.#sink(last, this.#rise(last, event.index)));
    event.index = NOT_QUEUED;
  }

  /** Moves the gap at `index` up as far as the event belongs, and returns its place. */
  #rise(event: QueuedEvent, index: number): number {
    while (index > 0) {
      const parent = this.#heap[(index - 1) >> 1];
      if (parent === undefined || parent.isBefore(event)) break;
      const above = parent.index;
      this.#put(parent, index);
      index = above;
    }
    return index;
  }

  #sink(event: QueuedEvent, index: number): number {
    const heap = this.#heap;
    for (let leftIndex = 2 * index + 1; leftIndex < heap.length; leftIndex = 2 * index + 1) {
      const left = heap[leftIndex];
      const right = leftIndex + 1 < heap.length ? heap[leftIndex + 1] : undefined;
      const child = left !== undefined && right?.isBefore(left) === true ? right : left;
      if (child === undefined || event.isBefore(child)) break;
      const below = child.index;
      this.#put(child, index);
      index = below;
    }
    return index;
  }

  #put(event: QueuedEvent, index: number): void {
    this.#heap[index] = event;
    event.index = index;
  }
}
