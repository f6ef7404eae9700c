/**
 * Simulated time. It jumps from one event to the next, and everything that an event causes runs before the next one.
 * Events at the same time run in the order in which they were added, so a seed always gives the same run.
 */
export interface Scheduler {
  /** Time since the start of the simulation. */
  readonly nowMs: number;
  after(delayMs: number, run: () => void): Timer;
  /** Advances the time until the work has ended. @throws its error; an Error if no event is left */
  run<T>(work: Promise<T>): Promise<T>;
}

export interface Timer {
  cancel(): void;
}

class TimedEvent implements Timer {
  readonly timeMs: number;
  readonly order: number;
  run: (() => void) | undefined;

  constructor(timeMs: number, order: number, run: () => void) {
    this.timeMs = timeMs;
    this.order = order;
    this.run = run;
  }

  cancel(): void {
    this.run = undefined;
  }

  isBefore(other: TimedEvent): boolean {
    return this.timeMs === other.timeMs ? this.order < other.order : this.timeMs < other.timeMs;
  }
}

export function createScheduler(): Scheduler {
  const heap: TimedEvent[] = [];
  let nowMs = 0;
  let count = 0;

  function runNext(): boolean {
    for (let event = pop(heap); event !== undefined; event = pop(heap)) {
      if (event.run === undefined) continue;
      nowMs = event.timeMs;
      event.run();
      return true;
    }
    return false;
  }

  return {
    get nowMs() {
      return nowMs;
    },
    after(delayMs, run) {
      const event = new TimedEvent(nowMs + Math.max(0, delayMs), count++, run);
      push(heap, event);
      return event;
    },
    run(work) {
      let isOver = false;
      const end = (): void => void (isOver = true);
      work.then(end, end);
      return new Promise((resolve, reject) => {
        // The second turn is for code that waits with `setImmediate` itself, such as joined transactions.
        const nextTurn = (): void => void setImmediate(setImmediate, step);
        function step(): void {
          if (isOver) resolve(work);
          else if (runNext()) nextTurn();
          else reject(new Error("the simulation waits for something that never happens"));
        }
        nextTurn();
      });
    },
  };
}

function push(heap: TimedEvent[], event: TimedEvent): void {
  let index = heap.length;
  while (index > 0) {
    const parent = heap[(index - 1) >> 1];
    if (parent === undefined || parent.isBefore(event)) break;
    heap[index] = parent;
    index = (index - 1) >> 1;
  }
  heap[index] = event;
}

function pop(heap: TimedEvent[]): TimedEvent | undefined {
  const first = heap[0];
  const last = heap.pop();
  if (last === undefined || last === first) return first;
  let index = 0;
  for (;;) {
    const left = heap[2 * index + 1];
    const right = heap[2 * index + 2];
    const child = left !== undefined && right?.isBefore(left) === true ? right : left;
    if (child === undefined || last.isBefore(child)) break;
    heap[index] = child;
    index = 2 * index + (child === left ? 1 : 2);
  }
  heap[index] = last;
  return first;
}
