/** The repository of VMs, for tests that also look at the records that it writes. */
import type { Vm } from "#model/vm/vm.ts";
import type { KeyValueStore } from "#store/kv/key-value-store.ts";
import { vmKey } from "#store/kv/keys.ts";
import { createVmRepository, readVm, readVmByName } from "#store/repositories/vm-repository.ts";
import type { Answered } from "#store/writes/operations.ts";
import type { VmWriter } from "#store/writes/vm-writer.ts";

export type TestVms = ReturnType<typeof createTestVms>;

/** @param writeVm default: one that knows neither networks nor quotas */
export function createTestVms(
  store: KeyValueStore,
  writeVm: VmWriter = ({ next }, transactionOf, options) => store.transact(transactionOf(next), options),
) {
  const vms = createVmRepository(store, writeVm);

  function withRecord<Call extends unknown[]>(write: (...call: Call) => Promise<Answered<Vm>>) {
    return async (...call: Call) => {
      const written = await write(...call);
      const { answer, revision, repeated } = written;
      const stored = repeated ? undefined : await store.get(vmKey(answer.intent.id));
      const changed = !repeated && (stored === undefined || stored.modRevision >= revision);
      const modRevision = changed ? revision : (stored?.modRevision ?? revision);
      return { ...written, changed, vm: { value: answer.intent, modRevision } };
    };
  }

  return {
    ...vms,
    create: withRecord(vms.create),
    changeIntent: withRecord(vms.changeIntent),
    get: (vmId: string) => readVm(store, vmId),
    getByName: (name: string) => readVmByName(store, name),
  };
}
