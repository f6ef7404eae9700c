/** Creates a user together with a credential. Its private key is made here, and the cluster never gets it. */
import { X509Certificate } from "node:crypto";
import type { MessageInitShape } from "@bufbuild/protobuf";
import type { Duration } from "@bufbuild/protobuf/wkt";
import {
  AccessService,
  type CreateUserRequest,
  type CreateUserRequestSchema,
  type CreateUserResponse,
} from "#gen/api/blixard/v1/access_pb.ts";
import { BlixardError } from "#base/errors.ts";
import { requestCertificate } from "#trust/certificate-renewer.ts";
import { formatCredential } from "#trust/credential.ts";
import type { NodeConnection } from "./node-connection.ts";

export interface CreatedCredential {
  /** Its `secret` is the credential. */
  readonly response: CreateUserResponse;
  readonly expireTime: Date;
}

/** @throws BlixardError VERSION_UNSUPPORTED; errors of the call */
export async function createCredential(
  node: NodeConnection,
  user: Exclude<MessageInitShape<typeof CreateUserRequestSchema>, CreateUserRequest>,
  lifetime: Duration | undefined,
): Promise<CreatedCredential> {
  const { response, servers, ...trust } = await requestCertificate(async (certificateRequest) => {
    const request = { ...user, credential: { certificateRequest, lifetime } };
    const { credential, ...created } = await node.client(AccessService).createUser(request);
    if (credential === undefined)
      throw new BlixardError(
        "VERSION_UNSUPPORTED",
        "the user is stored, but this server is too old to create a credential",
        {
          hint: "Upgrade the servers, and run the command again.",
        },
      );
    const { certificate: certificatePem, authorities: authoritiesPem } = credential;
    return { response: created, servers: credential.servers, certificatePem, authoritiesPem };
  });
  // The address at which this machine reaches the cluster may be one that the servers do not know.
  const known = node.address?.kind === "cluster" ? node.address.servers : [];
  const secret = formatCredential({ trust, servers: [...new Set([...known, ...servers])] }).reveal();
  return { response: { ...response, secret }, expireTime: new X509Certificate(trust.certificatePem).validToDate };
}
