/**
 * Trace rules. Each has its own lease, so that the store deletes it when it ends. A rule also contains its end time,
 * because a new etcd leader renews every lease for its full time.
 */
import { BlixardError } from "#base/errors.ts";
import { isWithinShare } from "#base/shares.ts";
import { projectOrDefault } from "#model/project.ts";
import { tooManyTraceRules, traceRuleLimits, type TraceRule } from "#model/telemetry/trace-rule.ts";
import { kindPrefix, traceRuleGuardKey, traceRuleKey } from "../kv/keys.ts";
import type { CallOptions, KeyValueStore } from "../kv/key-value-store.ts";
import { traceRuleCodec } from "../records/codecs.ts";
import { type Answered, changeOnce, type Operation, settleOnce } from "../writes/operations.ts";
import { withLease } from "../kv/with-lease.ts";
import { deleteKey, putRecord, unchanged } from "../writes/transaction-parts.ts";

export type TraceRuleRepository = ReturnType<typeof createTraceRuleRepository>;

export function createTraceRuleRepository(store: KeyValueStore) {
  return {
    /** @throws BlixardError TOO_MANY_REQUESTS, OPERATION_ID_REUSED, STORE_*; errors of `plan` */
    create: (operation: Operation, plan: () => TraceRule, options?: CallOptions): Promise<Answered<TraceRule>> =>
      withLease(store, options, (grant) =>
        settleOnce(store, { what: "create a trace rule", operation, codec: traceRuleCodec, options }, async (once) => {
          const rule = plan();
          const guard = await store.get(traceRuleGuardKey, options);
          const limit = traceRuleLimits.rules;
          const { entries } = await store.range(kindPrefix("trace-rules"), { ...options, limit });
          const own = entries.filter((entry) => traceRuleCodec.decode(entry).value.project === rule.project).length;
          if (!isWithinShare(own, limit - entries.length)) throw tooManyTraceRules(own);
          const lease = await grant(rule.expireTimeMs - rule.createTimeMs);
          const success = [
            putRecord(traceRuleKey(rule.id), traceRuleCodec, rule, lease.id),
            { kind: "put", key: traceRuleGuardKey, value: new TextEncoder().encode(rule.id) } as const,
          ];
          return store.transact(once(rule, { compare: [unchanged(traceRuleGuardKey, guard)], success }), options);
        }),
      ),

    /** Returns the revision. @throws BlixardError TRACE_RULE_NOT_FOUND, OPERATION_ID_REUSED, STORE_* */
    async delete(operation: Operation, ruleId: string, options?: CallOptions): Promise<bigint> {
      const key = traceRuleKey(ruleId);
      const what = `delete trace rule ${ruleId}`;
      let leaseId: string | undefined;
      const revision = await changeOnce(store, { what, operation, options }, async () => {
        const entry = await store.get(key, options);
        if (entry === undefined || traceRuleCodec.decode(entry).value.project !== projectOrDefault(operation.project))
          throw traceRuleNotFound(ruleId);
        leaseId = entry.leaseId;
        return { compare: [{ kind: "exists", key }], success: [deleteKey(key)] };
      });
      // The lease has no more keys. If revoking it fails, it expires.
      if (leaseId !== undefined) await store.revokeLease(leaseId, options).catch(() => undefined);
      return revision;
    },
  };
}

function traceRuleNotFound(ruleId: string): BlixardError {
  return new BlixardError("TRACE_RULE_NOT_FOUND", `there is no rule ${ruleId}`, {
    field: "ruleId",
    hint: "The rule may have ended; `blixard telemetry trace --list` shows the active rules.",
  });
}
