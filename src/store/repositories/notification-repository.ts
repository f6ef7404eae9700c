/** Reads and writes what each notifier has reported, and what it still has to send. */
import { create } from "@bufbuild/protobuf";
import { type NotificationsRecord, NotificationsRecordSchema } from "#gen/store/blixard/store/v1/notifier_pb.ts";
import type { KeyValueStore } from "../kv/key-value-store.ts";
import { notificationsKey } from "../kv/keys.ts";
import { type LeaderTerm, transactInTerm } from "../kv/leader-term.ts";
import { notificationsCodec } from "../records/codecs.ts";
import { deleteKey, putRecord, readRecord } from "../writes/transaction-parts.ts";

export type NotificationRepository = ReturnType<typeof createNotificationRepository>;

/** Only the leader writes, so the term is the only condition. Every method throws BlixardError NOT_LEADER or STORE_*. */
export function createNotificationRepository(store: KeyValueStore) {
  return {
    async read({ signal }: LeaderTerm, notifierId: string): Promise<NotificationsRecord> {
      const stored = await readRecord(store, notificationsKey(notifierId), notificationsCodec, { signal });
      return stored?.value ?? create(NotificationsRecordSchema);
    },
    write: (term: LeaderTerm, notifierId: string, record: NotificationsRecord) =>
      transactInTerm(store, term, [putRecord(notificationsKey(notifierId), notificationsCodec, record)]),
    delete: (term: LeaderTerm, notifierId: string) =>
      transactInTerm(store, term, [deleteKey(notificationsKey(notifierId))]),
  };
}
