/**
 * Keeps the latest ordinary requests of all VMs, in case that a caller claims one. They fill any room that they get. So the
 * largest VM of the largest project gives way, and a busy VM does not cost a quiet one its requests. Pure.
 */
import { largestOf } from "#base/shares.ts";

/** Making room for many requests at once spares the search for the largest VM. */
const GIVEN_UP_SHARE = 1 / 8;

export class RecentRoom {
  readonly limitBytes: number;
  usedBytes = 0;
  readonly vms = new Set<RecentRequests<unknown>>();

  constructor(limitBytes: number) {
    this.limitBytes = limitBytes;
  }

  /** @param project any value that is the same for all its VMs */
  open<T>(project: unknown): RecentRequests<T> {
    const recent = new RecentRequests<T>(this, project);
    this.vms.add(recent);
    return recent;
  }

  makeRoom(): void {
    const bytesOf = (vms: readonly RecentRequests<unknown>[]): number => vms.reduce((sum, { bytes }) => sum + bytes, 0);
    const ofProject = largestOf(Map.groupBy(this.vms, ({ project }) => project).values(), bytesOf) ?? [];
    const largest = largestOf(ofProject, ({ bytes }) => bytes);
    largest?.forgetOldest(Math.ceil(largest.items.length * GIVEN_UP_SHARE));
  }
}

/** The requests of one VM. */
export class RecentRequests<T> {
  readonly project: unknown;
  /** The oldest comes first. */
  readonly items: T[] = [];
  bytes = 0;
  readonly #sizes: number[] = [];
  readonly #room: RecentRoom;

  constructor(room: RecentRoom, project: unknown) {
    this.#room = room;
    this.project = project;
  }

  add(item: T, bytes: number): void {
    this.items.push(item);
    this.#sizes.push(bytes);
    this.bytes += bytes;
    this.#room.usedBytes += bytes;
    while (this.#room.usedBytes > this.#room.limitBytes) this.#room.makeRoom();
  }

  forget(isOld: (item: T) => boolean): void {
    const firstKept = this.items.findIndex((item) => !isOld(item));
    this.forgetOldest(firstKept < 0 ? this.items.length : firstKept);
  }

  forgetOldest(count: number): void {
    const bytes = this.#sizes.splice(0, count).reduce((sum, each) => sum + each, 0);
    this.items.splice(0, count);
    this.bytes -= bytes;
    this.#room.usedBytes -= bytes;
  }

  close(): void {
    this.forgetOldest(this.items.length);
    this.#room.vms.delete(this);
  }
}
