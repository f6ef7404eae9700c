/** The relay's flows. When it is full, the project that has most gives up the one that was idle for the longest time. */
import { largestOf } from "#base/shares.ts";

interface Entry {
  readonly project: string;
  readonly key: string;
}

export class FlowTable<Flow extends Entry> {
  /** In each project, the flow that was used last comes last. */
  readonly #projects = new Map<string, Map<string, Flow>>();
  readonly #maximum: number;
  #size = 0;

  constructor(maximum: number) {
    this.#maximum = maximum;
  }

  /** The flow counts as used. */
  use({ project, key }: Entry): Flow | undefined {
    const flows = this.#projects.get(project);
    const flow = flows?.get(key);
    if (flow !== undefined && flows?.delete(key) === true) flows.set(key, flow);
    return flow;
  }

  /** @returns the flow that the caller must delete to make room */
  add(flow: Flow): Flow | undefined {
    this.#projects.getOrInsertComputed(flow.project, () => new Map()).set(flow.key, flow);
    if (++this.#size <= this.#maximum) return undefined;
    const [oldest] = largestOf(this.#projects.values(), ({ size }) => size)?.values() ?? [];
    return oldest;
  }

  /** Returns whether the table had it. */
  delete(flow: Flow): boolean {
    const flows = this.#projects.get(flow.project);
    if (flows?.get(flow.key) !== flow) return false;
    flows.delete(flow.key);
    if (flows.size === 0) this.#projects.delete(flow.project);
    this.#size -= 1;
    return true;
  }

  list(): readonly Flow[] {
    return [...this.#projects.values().flatMap((flows) => flows.values())];
  }
}
