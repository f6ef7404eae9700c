/** Real etcd members on 127.0.0.1, 127.0.0.2 and so on, which use mutual TLS. */
import type { TestContext } from "node:test";
import { createEtcdMaintenance, type EtcdMaintenance } from "#store/etcd/client/etcd-maintenance.ts";
import { createEtcdMembers, type EtcdMembers } from "#store/etcd/client/etcd-members.ts";
import { acceptInvitation } from "#store/etcd/member/membership.ts";
import type { EtcdSupervisorOptions } from "#store/etcd/member/supervisor.ts";
import { type PeerListener, peerUrlOf } from "#store/etcd/member/peer-listener.ts";
import { BlixardError } from "#base/errors.ts";
import { prepareTestEtcd, type TestEtcd } from "./etcd.ts";
import { freePort } from "./free-port.ts";
import { writePeerCertificate } from "./peer-certificate.ts";
import { waitFor } from "./wait-for.ts";
import { createTestFolder } from "./test-folder.ts";

export interface TestMember extends TestEtcd {
  readonly peerUrl: string;
  readonly members: EtcdMembers;
  readonly maintenance: EtcdMaintenance;
}

export interface TestCluster {
  /** Starts a single member on 127.0.0.<number>. */
  first(overrides?: Partial<EtcdSupervisorOptions>): Promise<TestMember>;
  /** Creates a member on 127.0.0.<number> without starting it. */
  prepare(number: number, overrides?: Partial<EtcdSupervisorOptions>): Promise<TestMember>;
}

/** All members end with the test. */
export async function createTestCluster(t: TestContext): Promise<TestCluster> {
  const directory = await createTestFolder("blixard-peers-");
  const tls = await writePeerCertificate(directory);

  async function prepare(number: number, overrides: Partial<EtcdSupervisorOptions> = {}): Promise<TestMember> {
    const host = `127.0.0.${number}`;
    const peers: PeerListener = { host, port: await freePort(host), advertisedHost: host, tls };
    const etcd = await prepareTestEtcd({ peers, ...overrides });
    t.after(() => etcd[Symbol.asyncDispose]());
    return {
      ...etcd,
      peerUrl: peerUrlOf(peers),
      members: createEtcdMembers(etcd.connect()),
      maintenance: createEtcdMaintenance(etcd.connect()),
    };
  }

  return {
    prepare,
    async first(overrides) {
      const member = await prepare(1, overrides);
      await member.supervisor.start();
      return member;
    },
  };
}

/** Adds the stopped member to another one's cluster and starts it. Resolves when it can vote. */
export async function joinCluster(member: TestMember, through: TestMember): Promise<string> {
  const { memberId, members } = await untilAccepted("the member is added", () =>
    through.members.addLearner(member.peerUrl),
  );
  const known = members.map(({ name, peerUrls }) => ({ name, peerUrl: peerUrls[0] ?? "" }));
  await acceptInvitation(member.dataDir, { memberId, peerUrl: member.peerUrl, members: known }, Date.now());
  const started = member.supervisor.start();
  await Promise.all([started, untilAccepted("the member has a vote", () => through.members.promote(memberId))]);
  return memberId;
}

/** etcd refuses a change shortly after another, and a vote until the member is up to date. */
export async function untilAccepted<T>(what: string, change: () => Promise<T>): Promise<T> {
  const { value } = await waitFor(what, () =>
    change().then(
      (result) => ({ value: result }),
      (error: unknown) => {
        if (error instanceof BlixardError) return undefined;
        throw error;
      },
    ),
  );
  return value;
}
