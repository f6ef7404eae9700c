import assert from "node:assert/strict";
import { test } from "node:test";
import { create } from "@bufbuild/protobuf";
import { VmSchema } from "#gen/api/blixard/v1/vm_pb.ts";
import { parseVmSpec, type VmSpecInput } from "#model/vm/vm-spec.ts";
import { vmSpecToMessage } from "#wire/vm-spec-codec.ts";
import { vmDetails } from "./get.ts";

test("vm get says which ports are only available on the VM's node", () => {
  const published = { hostAddress: "0.0.0.0", guestPort: 80 };
  const ports = [
    { ...published, hostPort: 8080 },
    { ...published, hostPort: 0, guestPort: 81 },
    { ...published, hostPort: 5353, guestPort: 53, protocol: "udp" },
  ];
  const spec = vmSpecToMessage(parseVmSpec({ image: "demo", network: { kind: "user", ports } }));
  const bound = [
    { ...published, hostPort: 8080, protocol: "tcp", isOnEveryNode: true },
    { ...published, hostPort: 40123, guestPort: 81, protocol: "tcp" },
    { ...published, hostPort: 5353, guestPort: 53, protocol: "udp", isOnEveryNode: true },
  ];
  const vm = create(VmSchema, { name: "web", spec, status: { nodeId: "node-2", publishedPorts: bound } });
  const text = vmDetails(vm, 0, { width: undefined }).join("\n");
  assert.match(text, /^Ports +0\.0\.0\.0:8080->80 0\.0\.0\.0:40123->81 0\.0\.0\.0:5353->53\/udp$/m);
  assert.match(text, /^Ports answer +on every node, but 0\.0\.0\.0:40123->81 only on node-2$/m);
});

test("vm get shows consecutive ports as a range", () => {
  const publishedPorts = [8000, 8001, 8002, 9000].map((hostPort) => ({
    hostPort,
    guestPort: hostPort,
    protocol: "tcp",
  }));
  const text = vmDetails(create(VmSchema, { name: "web", status: { publishedPorts } }), 0, { width: undefined });
  assert.match(text.join("\n"), /^Ports +127\.0\.0\.1:8000-8002->8000-8002 127\.0\.0\.1:9000->9000$/m);
});

test("vm get names the snapshots of the VM", () => {
  const vm = create(VmSchema, { name: "web", status: { snapshots: ["before-upgrade", "tuesday"] } });
  assert.match(vmDetails(vm, 0, { width: undefined }).join("\n"), /^Snapshots +before-upgrade tuesday$/m);
});

test("vm get says where the copy of the disks is, and why there is none", () => {
  const time = { seconds: 1_700_000_000n, nanos: 0 };
  const textOf = (diskCopy: { nodeId: string; state: string; reason: string }): string =>
    vmDetails(create(VmSchema, { name: "db", diskCopy: { ...diskCopy, time } }), 0, { width: undefined }).join("\n");
  assert.match(
    textOf({ nodeId: "node-2", state: "complete", reason: "" }),
    /^Disk copy +complete on node-2 since 2023-/m,
  );
  assert.match(
    textOf({ nodeId: "node-2", state: "copying", reason: "" }),
    /^Disk copy +incomplete on node-2 since 2023-/m,
  );
  const ended = textOf({ nodeId: "node-2", state: "ended", reason: "node-2 was drained" });
  assert.match(ended, /^Disk copy +none since 2023-.*: node-2 was drained$/m);
});

test("vm get shows the settings that apply, also where the user has chosen none", () => {
  const shown = (input: VmSpecInput, accelerator: string): string => {
    const spec = vmSpecToMessage(parseVmSpec({ image: "debian", ...input }));
    const vm = create(VmSchema, {
      spec,
      effectiveDiskCopies: Number(input.diskCopies ?? 1),
      imageDiskBytes: 2n ** 31n,
      status: { accelerator },
    });
    return vmDetails(vm, 0, { width: undefined }).join("\n");
  };
  assert.match(shown({}, "tcg"), /^Boot timeout +10m \(default\)\nStop timeout +10m \(default\)$/m);
  assert.match(shown({}, "kvm"), /^Stop timeout +2m \(default\)$/m);
  assert.match(shown({}, ""), /^Stop timeout +2m, or 10m without KVM \(default\)$/m);
  assert.match(shown({ stopTimeoutMs: 15_000 }, "tcg"), /^Stop timeout +15s$/m);
  assert.match(shown({ rootDisk: "persistent", diskCopies: 2 }, "kvm"), /^On node loss +restart on the node with/m);
});

test("vm get shows volumes, what they change about the VM, and older disks with their IDs", () => {
  const vm = create(VmSchema, {
    spec: vmSpecToMessage(parseVmSpec({ image: "debian", volumes: ["pgdata:/data"] })),
    volumes: [{ name: "pgdata", path: "/data", sizeBytes: 2n ** 30n, state: "arriving" }],
    needsItsDisks: true,
    olderDisks: [{ id: "5f0c2a9be417", nodeId: "node-1", state: "older", time: { seconds: 1_700_000_000n } }],
  });
  const shown = (effectiveDiskCopies: number): string =>
    vmDetails({ ...vm, effectiveDiskCopies }, 0, { width: undefined }).join("\n");
  assert.match(shown(1), /^Volumes +pgdata 1 GiB at \/data \(attaching\)$/m);
  assert.match(shown(1), /^On node loss +hold$/m);
  assert.match(shown(1), /^Older disks +5f0c2a9be417: older, on node-1, with the data until 2023-11-14T22:13:20.000Z/m);
  assert.match(shown(2), /^Disk copies +2 \(because of its volumes\)$/m);
});
