/** The steps that stories about the secret `password` share. */
import { SecretService } from "#gen/api/blixard/v1/secret_pb.ts";
import type { Scene } from "./scene.ts";

export const secrets = { PASSWORD: "password" };

export async function setPassword(scene: Scene, verb: "create" | "update", value: string): Promise<void> {
  await scene.client(SecretService)[`${verb}Secret`]({ name: "password", spec: { value } });
}

export async function deletePassword(scene: Scene): Promise<void> {
  await scene.client(SecretService).deleteSecret({ name: "password" });
}

/** Returns the password of each guest in the cluster. */
export function passwordsIn({ machines }: Scene): readonly string[] {
  const guests = machines.flatMap(({ host }) => [...host.guests.values()]);
  return guests.map(({ request }) => new TextDecoder().decode(request.secrets?.["PASSWORD"]));
}
