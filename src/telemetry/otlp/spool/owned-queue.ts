/** Requests by the VM that sent them, so that a full queue or spool costs only the VM that has most in it. */
export class OwnedQueue<T extends { readonly owner?: string | undefined }> {
  readonly #owners = new Map<string | undefined, { readonly requests: Set<T>; bytes: number }>();
  readonly #sizeOf: (request: T) => number;
  #bytes = 0;

  constructor(sizeOf: (request: T) => number) {
    this.#sizeOf = sizeOf;
  }

  get bytes(): number {
    return this.#bytes;
  }

  add(request: T): void {
    const share = this.#owners.getOrInsertComputed(request.owner, () => ({ requests: new Set(), bytes: 0 }));
    share.requests.add(request);
    share.bytes += this.#sizeOf(request);
    this.#bytes += this.#sizeOf(request);
  }

  delete(request: T): void {
    const share = this.#owners.get(request.owner);
    if (share?.requests.delete(request) !== true) return;
    share.bytes -= this.#sizeOf(request);
    this.#bytes -= this.#sizeOf(request);
    if (share.requests.size === 0) this.#owners.delete(request.owner);
  }

  oldestOf(owner: string | undefined): T | undefined {
    return this.#owners.get(owner)?.requests.values().next().value;
  }

  /** The oldest request of the owner that has most. */
  victim(): T | undefined {
    if (this.#owners.size === 0) return undefined;
    const [owner] = this.#owners.entries().reduce((most, next) => (next[1].bytes > most[1].bytes ? next : most));
    return this.oldestOf(owner);
  }
}
