/** The limits of images, volumes and users. Gigabytes take too long to send, so the rule that judges them is asked directly. */
import { messageWithHint } from "#base/errors.ts";
import { MAXIMUM_FILE_BYTES, parseImageHeader } from "#image/image-header.ts";
import { accessLimits } from "#model/access/access.ts";
import { MAXIMUM_LAYERS, parseContainerConfig } from "#model/image/oci-image.ts";
import { MAXIMUM_EARLIER_VERSIONS } from "#model/image/image-versions.ts";
import { anImage } from "../store-fixtures.ts";
import { type Attempt, type Boundary, type Checks, times } from "./boundary.ts";
import { call, command, rule } from "./ways-in.ts";

function announced(role: "disk" | "kernel" | "initrd" | "files", named: RegExp): Boundary {
  const others = role === "initrd" ? [{ role: "kernel", sizeBytes: 1 }] : [];
  const name = role === "files" ? "" : "app";
  const ways = rule((sizeBytes) =>
    parseImageHeader({ name, files: [...others, { role, sizeBytes }], operationId: "a" }),
  );
  return { what: role, limit: MAXIMUM_FILE_BYTES[role], named, ways };
}

function tokenLifetime(what: "minimumTokenLifetimeMs" | "maximumTokenLifetimeMs", step: number): Boundary {
  const create: Attempt = (scene, lifetimeMs) =>
    command(scene, "cluster", "token", "create", "--lifetime", `${lifetimeMs / 1000}s`);
  return { what, limit: accessLimits[what], step, named: /1m .* 30d/, needsTrust: true, ways: { create } };
}

export const checksOfData: Checks = {
  users: [
    { file: "src/control/access/access", title: "is refused while the cluster has as many users as it may have" },
    {
      what: "projects",
      limit: accessLimits.projects,
      needsTrust: true,
      ways: {
        async "access create"(scene, count) {
          const projects = times(count, (number) => `p${number}`);
          for (const name of projects) await call(scene, "ProjectService/CreateProject", { name });
          return command(
            scene,
            "access",
            "create",
            "ada",
            "--role=viewer",
            ...projects.map((name) => `--project=${name}`),
          );
        },
      },
    },
    { untested: "A further key of a user is not refused. It replaces the oldest." },
  ],
  tokens: [
    tokenLifetime("minimumTokenLifetimeMs", -1000),
    tokenLifetime("maximumTokenLifetimeMs", 1000),
    { untested: "Each new token reads all others, so a thousand of them take too long." },
  ],
  "an image's disk, kernel and initrd": [
    announced("disk", /64 GiB/),
    announced("kernel", /256 MiB/),
    announced("initrd", /2 GiB/),
  ],
  "a container image": [
    {
      what: "layers",
      limit: MAXIMUM_LAYERS,
      ways: rule((count) => {
        const rootfs = { type: "layers", diff_ids: times(count, () => `sha256:${"0".repeat(64)}`) };
        return parseContainerConfig(
          JSON.stringify({ os: "linux", architecture: "amd64", config: { Cmd: ["a"] }, rootfs }),
          count,
        );
      }),
    },
    { file: "src/image/layers/convert-layers", title: "an image may have as many files as its limit says" },
  ],
  "earlier versions of an image": [
    {
      what: "versions",
      limit: MAXIMUM_EARLIER_VERSIONS,
      ways: {
        async "the store"({ api }, count) {
          const name = `app-${count}`;
          for (let version = 0; version <= count; version++) {
            const digest = `sha256:${String(version).padStart(64, "0")}`;
            const image = anImage({ name, digest, operationId: `${name}-${version}` });
            const writing = api.manifests.create(image, { allowsNewVersion: true });
            const refusal = await writing.then(() => undefined, messageWithHint);
            if (refusal !== undefined) return refusal;
          }
          return undefined;
        },
      },
    },
  ],
  "the `source` of a volume": [announced("files", /64 GiB/)],
};
