/** The stories about single programs share the VM `shop`: a web server as its main program, nginx and a worker. */
import assert from "node:assert/strict";
import { ImageService } from "#gen/api/blixard/v1/image_pb.ts";
import { NetworkService } from "#gen/api/blixard/v1/network_pb.ts";
import { ServiceService } from "#gen/api/blixard/v1/service_pb.ts";
import type { SimulatedProgram } from "#runtime/simulated/simulated-host.ts";
import { importRequests } from "../workload/object-operations.ts";
import { MEBIBYTE } from "../workload/operation.ts";
import type { Spec } from "../workload/vm-operations.ts";
import type { Scene } from "./scene.ts";

export async function startShop(scene: Scene, settings: Spec = {}, copies = 1) {
  let version = 1;
  await scene.importImage("app");
  await scene.volumes.createVolume({ name: "uploads", spec: { sizeBytes: 64n * MEBIBYTE, copies } });
  await scene.client(NetworkService).createNetwork({ name: "shop" });
  await scene
    .client(ServiceService)
    .createService({ name: "shop", spec: { network: "shop", select: ["app=shop"], ports: ["80"], publish: ["8080"] } });
  const { id } = await scene.createVm("shop", {
    image: "app",
    labels: { app: "shop" },
    network: { kind: { case: "private", value: { network: "shop" } } },
    volumes: ["uploads:/uploads"],
    programs: [{ name: "nginx", image: "app" }, { name: "worker" }],
    ...settings,
  });
  const findGuest = () => scene.machines.map(({ host }) => host.guests.get(id)).find((each) => each?.state === "ready");
  const guest = () => findGuest() ?? assert.fail("VM shop has no guest");
  const known = new WeakSet<SimulatedProgram>(guest().programs.values());
  return {
    id,
    guest,
    program: (name: string) => guest().programs.get(name) ?? assert.fail(`there is no program ${name}`),
    /** Returns the programs that have got a new process since the last call. */
    renewed(): readonly string[] {
      const fresh = [...guest().programs.values()].filter((each) => !known.has(each) && each.state !== "stopped");
      for (const each of fresh) known.add(each);
      return fresh.map(({ name }) => name);
    },
    /** The digests of the images of the main program, and of the root disk. */
    images: ({ image } = guest().request) => ({ main: image.programImages?.get("")?.digest, root: image.digest }),
    /** Gives the image `app` a new version, and returns its digest. */
    async build(): Promise<string> {
      const requests = importRequests("app", "default", ++version);
      const { image } = await scene.client(ImageService).importImage(ReadableStream.from(requests));
      return image?.digest ?? assert.fail("there is an image");
    },
    async release(spec: Spec, removedPrograms: string[] = []): Promise<void> {
      await scene.vms.updateVm({ vm: "shop", spec, removedPrograms });
      await scene.vms.restartVm({ vm: "shop", onlyChanged: true });
    },
    /** Says what each node does with a request for the service. */
    routes: (): readonly string[] =>
      scene.machines.map(({ daemon }) => {
        const { serviceIds = [], awaitingServiceIds = [] } = daemon?.memberOf(id) ?? {};
        return serviceIds.length > 0 ? "passes" : awaitingServiceIds.length > 0 ? "holds" : "fails";
      }),
  };
}

/** The story gets each process that a running guest starts. */
export function onProgramStart(scene: Scene, act: (program: SimulatedProgram) => void): void {
  scene.cluster.observers.add({
    onHostEvent(_machine, event) {
      if (event.kind === "programs_started") for (const program of event.programs) act(program);
    },
  });
}
