/** Steps for stories about what a notifier sends. */
import { NotifierService } from "#gen/api/blixard/v1/notifier_pb.ts";
import type { Attempt } from "../world/receivers.ts";
import type { Scene } from "./scene.ts";

export async function createNotifier(scene: Scene, name = "ops", settings: object = { cluster: true }, project = "") {
  const notifiers = scene.client(NotifierService);
  const spec = { url: "https://chat.example.com/hook", format: "slack", ...settings };
  await scene.settle(notifiers.createNotifier({ name, project, spec }));
  const attempts = (): readonly Attempt[] =>
    scene.cluster.receivers.attempts.filter(({ message }) => message.notifier.name === name);
  const messages = () => attempts().filter(({ outcome }) => outcome.kind === "sent");
  return {
    attempts,
    messages,
    status: async () => (await notifiers.getNotifier({ name, project })).status,
    titles: () => messages().flatMap(({ message }) => message.notices.map(({ problem }) => problem?.title)),
    /** Returns the kind of each problem, after a + if it has opened, and a - if it has ended. */
    notices: () =>
      messages().flatMap(({ message }) =>
        message.notices.map(({ problem }) => `${problem?.endTime ? "-" : "+"}${problem?.kind}`),
      ),
  };
}
