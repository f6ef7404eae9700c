/** `blixard backup target create`. The other commands of targets follow from their kind. */
import type { BackupTargetSpec } from "#gen/api/blixard/v1/backup_target_pb.ts";
import { backupTargetKind } from "#kinds/declared/backup/backup-target.ts";
import { objectCommands } from "../object-commands.ts";

type Environment = Readonly<Record<string, string | undefined>>;

export const backupTargetCreate = objectCommands.create(backupTargetKind, undefined, {
  argument: "url",
  complete: (spec, { environment }) => withAwsVariables(spec, environment),
});

/** Takes the settings of a bucket that the user has left out from the variables of Amazon's tools. */
export function withAwsVariables(spec: BackupTargetSpec, environment: Environment): BackupTargetSpec {
  if (!spec.url.startsWith("s3:")) return spec;
  return {
    ...spec,
    s3Endpoint: spec.s3Endpoint || environment["AWS_ENDPOINT_URL_S3"] || environment["AWS_ENDPOINT_URL"] || "",
    region: spec.region || environment["AWS_REGION"] || environment["AWS_DEFAULT_REGION"] || "",
    accessKeyId: spec.accessKeyId || environment["AWS_ACCESS_KEY_ID"] || "",
    secretAccessKey: spec.secretAccessKey || environment["AWS_SECRET_ACCESS_KEY"] || "",
    sessionToken: spec.sessionToken || sessionTokenIn(environment, spec.accessKeyId),
  };
}

/** A token belongs to one access key, so the shell's token is not added to another key. */
function sessionTokenIn(environment: Environment, accessKeyId: string): string {
  const { AWS_ACCESS_KEY_ID = accessKeyId, AWS_SESSION_TOKEN = "" } = environment;
  return accessKeyId === "" || accessKeyId === AWS_ACCESS_KEY_ID ? AWS_SESSION_TOKEN : "";
}
