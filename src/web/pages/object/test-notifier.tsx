/** The button that sends a test message through a notifier. */
import { type Notifier, NotifierService } from "#gen/api/blixard/v1/notifier_pb.ts";
import type { ObjectOf } from "#kinds/kind.ts";
import { commandInProject } from "../data/address.ts";
import { type Change, ChangeButton, useChanges } from "../parts/changes.tsx";

export function TestNotifier({ notifier: { metadata } }: { readonly notifier: ObjectOf<Notifier> }) {
  const changes = useChanges();
  const change: Change = {
    method: NotifierService.method.testNotifier,
    title: `Test the notifier ${metadata.name}`,
    consequence: undefined,
    command: () => commandInProject("notifier", "test", metadata.name),
    answer: "Send a test",
    async run({ notifiers }) {
      const { nodeId } = await notifiers.testNotifier({ name: metadata.id });
      return { text: `The receiver of ${metadata.name} has accepted a test from ${nodeId}.` };
    },
  };
  return (
    <>
      <ChangeButton changes={changes} change={change} />
      {changes.dialog}
    </>
  );
}
