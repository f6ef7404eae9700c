/** The leader's writes about certificates. Users' requests go through the repository of all objects. */
import { create } from "@bufbuild/protobuf";
import type { Certificate, CertificateAssigned } from "#gen/api/blixard/v1/certificate_pb.ts";
import { AcmeAccountRecordSchema } from "#gen/store/blixard/store/v1/records_pb.ts";
import { Secret } from "#base/secret.ts";
import { certificateKind } from "#kinds/declared/certificate/certificate.ts";
import { nameOf, type ObjectOf } from "#kinds/kind.ts";
import type { StoreView } from "../cache/store-view.ts";
import { settle } from "../kv/compare-and-swap.ts";
import type { KeyValueStore } from "../kv/key-value-store.ts";
import { acmeAccountKey, objectKey } from "../kv/keys.ts";
import type { LeaderTerm } from "../kv/leader-term.ts";
import { acmeAccountCodec, objectCodec } from "../records/codecs.ts";
import { applyControlWrites, type BatchOutcome, type ControlWrite } from "../writes/control-batch.ts";
import { putRecord, readRecord, replaceRecord, unchanged } from "../writes/transaction-parts.ts";

type Stored = ObjectOf<Certificate>;

/** Every method throws BlixardError NOT_LEADER or STORE_*. */
export interface CertificateRepository {
  /** Returns the key of the cluster's ACME account. If there is none yet, it stores a new one. */
  ensureAccountKey(term: LeaderTerm, createKey: () => Secret): Promise<Secret>;
  /** Writes changed copies of the view's certificates, except those that have changed since. */
  replace(term: LeaderTerm, view: StoreView, certificates: readonly Stored[]): Promise<BatchOutcome>;
  /**
   * Changes the latest state of a certificate.
   * @returns the revision. Undefined: the certificate is gone, or `plan` has returned undefined
   */
  change(
    term: LeaderTerm,
    certificate: Stored,
    plan: (latest: Stored) => CertificateAssigned | undefined,
  ): Promise<bigint | undefined>;
}

export function createCertificateRepository(store: KeyValueStore): CertificateRepository {
  const codec = objectCodec(certificateKind);

  function writeOf(certificate: Stored, modRevision = 0n): ControlWrite {
    const key = objectKey(nameOf(certificateKind, certificate));
    const operations = [putRecord(key, codec, certificate)];
    return { id: certificate.metadata.id, compare: [unchanged(key, { modRevision })], operations };
  }

  return {
    async ensureAccountKey({ signal }, createKey) {
      const account = await settle("create the ACME account's key", async () => {
        const previous = await readRecord(store, acmeAccountKey, acmeAccountCodec, { signal });
        if (previous !== undefined) return previous;
        const next = create(AcmeAccountRecordSchema, { keyPem: createKey().reveal() });
        const result = await store.transact(replaceRecord(acmeAccountKey, acmeAccountCodec, { previous, next }), {
          signal,
        });
        return result.succeeded ? { value: next } : undefined;
      });
      return new Secret(account.keyPem);
    },
    replace(term, view, certificates) {
      const writes = certificates.map((each) => writeOf(each, view.objectRevision(nameOf(certificateKind, each))));
      return applyControlWrites(store, term, writes);
    },
    change: (term, certificate, plan) =>
      settle<bigint | undefined>(`record the order of certificate ${certificate.metadata.name}`, async () => {
        const latest = await readRecord(store, objectKey(nameOf(certificateKind, certificate)), codec, {
          signal: term.signal,
        });
        const assigned = latest?.value.metadata.id === certificate.metadata.id ? plan(latest.value) : undefined;
        if (latest === undefined || assigned === undefined) return { value: undefined };
        const { revision } = await applyControlWrites(store, term, [
          writeOf({ ...latest.value, assigned }, latest.modRevision),
        ]);
        return revision === undefined ? undefined : { value: revision };
      }),
  };
}
