/**
 * A certificate for etcd members on 127.0.0.1 to 127.0.0.4, with its authority, valid for a hundred years. Its key is
 * public, so only tests may trust it.
 */
import { writeFile } from "node:fs/promises";
import { join } from "node:path";
import type { PeerTlsFiles } from "#store/etcd/member/peer-listener.ts";

const certificate = `-----BEGIN CERTIFICATE-----
MIIBzjCCAXWgAwIBAgIUQy4gl2QRSYmSMoFq3f0DaK+nfMkwCgYIKoZIzj0EAwIw
HTEbMBkGA1UEAwwSYmxpeGFyZCB0ZXN0IHBlZXJzMCAXDTI2MTIxNzE4MzAwN1oY
DzIxMjYxMTIzMTgzMDA3WjAdMRswGQYDVQQDDBJibGl4YXJkIHRlc3QgcGVlcnMw
WTATBgcqhkjOPQIBBggqhkjOPQMBBwNCAAStc46GIdFbQqx2WMrwRzRpQEpkQcmj
ejPPQHNGwwREWVSfMoMdaUGZ84r7ncvs/jYMRevM3mBQRXbniWvOaSVgo4GQMIGN
MA8GA1UdEwEB/wQFMAMBAf8wDgYDVR0PAQH/BAQDAgKEMB0GA1UdJQQWMBQGCCsG
AQUFBwMBBggrBgEFBQcDAjAsBgNVHREEJTAjgglsb2NhbGhvc3SHBH8AAAGHBH8A
AAKHBH8AAAOHBH8AAAQwHQYDVR0OBBYEFJhe6ll27AHbJ/fxbG1f37ygFUtRMAoG
CCqGSM49BAMCA0cAMEQCIH5ZVJdFwEEQmP+El5oEOepMpG2zmGnaLHCS/z9aYebI
AiAbF5P14vW5yuUCN+sVJvP07UXcMX5f+Xco9DT2jY4f9Q==
-----END CERTIFICATE-----
`;

const key = `-----BEGIN PRIVATE KEY-----
MIGHAgEAMBMGByqGSM49AgEGCCqGSM49AwEHBG0wawIBAQQgiutGQ9DE897TJx1a
jWC4PsFkD1UbNHCYawPSyyuelHuhRANCAAStc46GIdFbQqx2WMrwRzRpQEpkQcmj
ejPPQHNGwwREWVSfMoMdaUGZ84r7ncvs/jYMRevM3mBQRXbniWvOaSVg
-----END PRIVATE KEY-----
`;

export async function writePeerCertificate(directory: string): Promise<PeerTlsFiles> {
  const certificateFile = join(directory, "peer.pem");
  const keyFile = join(directory, "peer.key");
  await writeFile(certificateFile, certificate);
  await writeFile(keyFile, key, { mode: 0o600 });
  return { certificateAuthoritiesFile: certificateFile, certificateFile, keyFile };
}
