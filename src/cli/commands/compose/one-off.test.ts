import assert from "node:assert/strict";
import { test } from "node:test";
import { withPrograms } from "../../vm/vm-draft.ts";
import { innerDraftOf } from "./one-off.ts";

const draft = withPrograms(
  {
    ...{
      image: "web",
      user: "app",
      volumes: ["uploads:/uploads"],
      hostname: "shop",
      sysctls: ["net.core.somaxconn=9"],
    },
    ...{ environment: ["Logging:Level=debug"], secrets: { "/run/key": "key" }, secretModes: ["/run/key=0400"] },
    credentialMarks: [{ text: "environment.worker:QUEUE", offset: 1, length: 2 }],
  },
  [
    {
      name: "worker",
      image: "jobs",
      volumes: ["uploads:/in"],
      environment: ["QUEUE=mail"],
      secrets: { TOKEN: "token" },
    },
  ],
);

test("a command in a shared VM gets only the settings of its own service", () => {
  const [web, worker] = ["", "worker"].map((program) => {
    const { image, user, borrowedVolumes, environment, secrets, secretModes, credentialMarks, ...others } =
      innerDraftOf(draft, program, "shop-web");
    const ofVm = [others.runsIn, others.volumes, others.programs, others.hostname, others.sysctls];
    assert.deepEqual(ofVm, ["shop-web", undefined, undefined, undefined, undefined]);
    return [image, user, borrowedVolumes, environment, secrets, secretModes, credentialMarks?.map(({ text }) => text)];
  });
  assert.deepEqual(web, [
    "web",
    "app",
    ["uploads:/uploads"],
    ["Logging:Level=debug"],
    { "/run/key": "key" },
    ["/run/key=0400"],
    [],
  ]);
  assert.deepEqual(worker, [
    "jobs",
    "",
    ["uploads:/in"],
    ["QUEUE=mail"],
    { TOKEN: "token" },
    [],
    ["environment.QUEUE"],
  ]);
});
