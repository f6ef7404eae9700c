/** MachineService: guests and traces of this node, for servers, and for nodes that share a VM or a volume with it. */
import type { ServiceImpl } from "@connectrpc/connect";
import { type MachineService, SavedFileSchema, SaveGuestHeaderSchema } from "#gen/api/blixard/node/v1/machine_pb.ts";
import { imageFileRoleCodec } from "#wire/enum-codec.ts";
import { parseSavedMachine, savedMachineMapping } from "#wire/template-codec.ts";
import { BlixardError } from "#base/errors.ts";
import { probeTiming } from "#model/cluster/judge-silence.ts";
import { parseChoice } from "#model/vm/vm-field-kinds.ts";
import { snapshotChangeKinds } from "#disks/rules/vm-snapshot.ts";
import { loopToMessage, taskToMessage } from "#wire/node-message.ts";
import { vmSnapshotMapping } from "#wire/vm-snapshot-codec.ts";
import { logChunkMapping, logPartMapping, logPieceMapping, readLogMapping } from "#peer/log-messages.ts";
import type { GuestSave } from "#runtime/runtime.ts";
import { mapModel } from "#wire/mapping.ts";
import { callingNode, isCalledByServer } from "../call/call.ts";
import type { MachinePorts } from "../ports.ts";
import { attachConsole } from "./attach-console.ts";
import { findNodeTraces, readNodeTrace } from "./trace/node-traces.ts";
import { FEATURE_LEVEL } from "#model/cluster/rolling-upgrade.ts";

const fileToMessage = mapModel<GuestSave["files"][number]>().oneWayTo(SavedFileSchema, { role: imageFileRoleCodec });
const headerToMessage = mapModel<GuestSave & GuestSave["guest"]>().oneWayTo(SaveGuestHeaderSchema, {
  machine: savedMachineMapping,
  files: { toWire: fileToMessage },
});

export function createMachineHandler(ports: MachinePorts): ServiceImpl<typeof MachineService> {
  const { localMachines: machines, images, peerRights } = ports;
  return {
    listFailingTasks: () => ({ tasks: ports.tasks.failing().map(taskToMessage) }),
    listControlLoops: () => ({ controlLoops: ports.controlLoops?.().map(loopToMessage) ?? [] }),
    async *readLog(request, { signal }) {
      const { vmId, ...wanted } = readLogMapping.fromWire(request);
      for await (const chunk of machines.readLog(vmId, wanted, signal)) yield logChunkMapping.toWire(chunk);
    },
    async appendLog({ vmId, piece }, { values }) {
      // After an error, a node that the cluster has forgotten would offer its parts forever.
      if (!isCalledByServer(values) && !(await peerRights.hasLog(callingNode(values), vmId))) return {};
      const parts = await machines.appendLog(vmId, piece && logPieceMapping.fromWire(piece));
      return { parts: parts.map(logPartMapping.toWire) };
    },
    openConsole: (requests, { signal }) =>
      attachConsole(requests, signal, ({ vm }, until) => machines.openConsole(vm, until)),
    openSsh: (requests, { signal }) => attachConsole(requests, signal, ({ vm }, until) => machines.openSsh(vm, until)),
    async *saveGuest({ vmId }, { signal }) {
      await using saved = await machines.saveGuest(vmId, signal);
      const header = headerToMessage({ ...saved, ...saved.guest });
      yield { message: { case: "header" as const, value: header } };
      for await (const value of saved.data) yield { message: { case: "data" as const, value } };
    },
    listSnapshots: async ({ vmId }) => ({
      snapshots: (await machines.listSnapshots(vmId)).map(vmSnapshotMapping.toWire),
    }),
    async changeSnapshots({ vmId, kind, name, operationId }) {
      const known = parseChoice(kind, snapshotChangeKinds, "kind") ?? "create";
      const snapshot = await machines.changeSnapshots(vmId, { kind: known, name, operationId });
      return { snapshot: vmSnapshotMapping.toWire(snapshot) };
    },
    async receiveGuest({ vmId, epoch, machine, bootMs }, { values }) {
      const sender = callingNode(values);
      // With this code, the sender tries again: it may have got its assignment first.
      if (!peerRights.sendsGuest(sender, vmId)) {
        throw new BlixardError("VM_NOT_ON_NODE", `node ${ports.nodeId} does not expect VM ${vmId} from ${sender}`);
      }
      await machines.receiveGuest(vmId, Number(epoch), { machine: parseSavedMachine(machine), bootMs });
      return {};
    },
    diagnose: (_request, { signal }) => ports.diagnose(signal),
    ping: () => ({ nodeId: ports.nodeId, unixTimeMs: ports.clock.now(), featureLevel: FEATURE_LEVEL }),
    examineNode: (request) => ports.examine({ ...request, durationMs: probeTiming.confirmationMs }),
    async readChunk({ sha256 }, { values }) {
      const caller = callingNode(values);
      if (isCalledByServer(values) || peerRights.needsChunk(caller, sha256))
        return { data: await images.readChunk(sha256) };
      throw new BlixardError("PERMISSION_DENIED", `no VM of node ${caller} needs this part of an image`);
    },
    listKeptImages: async () => ({
      digests: (await images.keptManifests()).map(({ digest }) => digest),
      unsentLogCount: machines.countUnsentLogs(),
    }),
    readTrace: (request) => readNodeTrace(ports, request),
    findTraces: (request) => findNodeTraces(ports, request),
  };
}
