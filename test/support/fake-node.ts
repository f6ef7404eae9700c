/**
 * A node for tests of the CLI: the real services on a Unix socket, with responses from the test. It records calls and
 * received spans.
 */
import { once } from "node:events";
import { mkdir, mkdtemp, rm, writeFile } from "node:fs/promises";
import { createServer, type Server } from "node:net";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import type { ConnectRouter, Interceptor, ServiceImpl } from "@connectrpc/connect";
import { connectNodeAdapter } from "@connectrpc/connect-node";
import { createSystemClock } from "#telemetry/system-clock.ts";
import { createHttpFront, type HttpFront } from "../../src/api/transport/http-front.ts";
import { ENDPOINTS_FILE, resolveRunDirectory } from "#config/paths.ts";
import { ApplyService } from "#gen/api/blixard/v1/apply_pb.ts";
import { BackupService } from "#gen/api/blixard/v1/backup_pb.ts";
import { ClusterService } from "#gen/api/blixard/v1/cluster_pb.ts";
import { ExplainService } from "#gen/api/blixard/v1/explain_pb.ts";
import { GroupService } from "#gen/api/blixard/v1/group_pb.ts";
import { GuestService } from "#gen/api/blixard/v1/guest_pb.ts";
import { ImageService } from "#gen/api/blixard/v1/image_pb.ts";
import { JobService } from "#gen/api/blixard/v1/job_pb.ts";
import { LogService } from "#gen/api/blixard/v1/log_pb.ts";
import { NodeService } from "#gen/api/blixard/v1/node_pb.ts";
import { ProjectService } from "#gen/api/blixard/v1/project_pb.ts";
import { type Span, TelemetryService } from "#gen/api/blixard/v1/telemetry_pb.ts";
import { TemplateService } from "#gen/api/blixard/v1/template_pb.ts";
import { TrashService } from "#gen/api/blixard/v1/trash_pb.ts";
import { UsageService } from "#gen/api/blixard/v1/usage_pb.ts";
import { ServiceService } from "#gen/api/blixard/v1/service_pb.ts";
import { VmService } from "#gen/api/blixard/v1/vm_pb.ts";
import { VolumeService } from "#gen/api/blixard/v1/volume_pb.ts";
import { Health } from "#gen/grpc/grpc/health/v1/health_pb.ts";

export interface FakeServices {
  readonly vms?: Partial<ServiceImpl<typeof VmService>>;
  readonly guests?: Partial<ServiceImpl<typeof GuestService>>;
  readonly images?: Partial<ServiceImpl<typeof ImageService>>;
  readonly nodes?: Partial<ServiceImpl<typeof NodeService>>;
  readonly groups?: Partial<ServiceImpl<typeof GroupService>>;
  readonly services?: Partial<ServiceImpl<typeof ServiceService>>;
  readonly jobs?: Partial<ServiceImpl<typeof JobService>>;
  readonly logs?: Partial<ServiceImpl<typeof LogService>>;
  readonly trash?: Partial<ServiceImpl<typeof TrashService>>;
  readonly explain?: Partial<ServiceImpl<typeof ExplainService>>;
  readonly cluster?: Partial<ServiceImpl<typeof ClusterService>>;
  readonly templates?: Partial<ServiceImpl<typeof TemplateService>>;
  readonly apply?: Partial<ServiceImpl<typeof ApplyService>>;
  readonly backups?: Partial<ServiceImpl<typeof BackupService>>;
  readonly volumes?: Partial<ServiceImpl<typeof VolumeService>>;
  readonly usage?: Partial<ServiceImpl<typeof UsageService>>;
  readonly health?: Partial<ServiceImpl<typeof Health>>;
  readonly telemetry?: Partial<ServiceImpl<typeof TelemetryService>>;
}

export interface RecordedCall {
  /** Such as `blixard.v1.VmService/CreateVm`. */
  readonly method: string;
  readonly headers: Headers;
}

export class FakeNode implements AsyncDisposable {
  readonly directory: string;
  readonly dataDirectory: string;
  readonly socketPath: string;
  /** Files by which the CLI finds this node in its data directory. */
  readonly environment: Readonly<Record<string, string>>;
  readonly calls: RecordedCall[] = [];
  readonly spans: Span[] = [];
  readonly #server: Server;
  readonly #services: FakeServices;
  #front: HttpFront;

  private constructor(directory: string, services: FakeServices) {
    this.directory = directory;
    this.dataDirectory = join(directory, "data");
    this.environment = { BLIXARD_NODE__RUN_DIR: join(directory, "run"), BLIXARD_DATA_DIR: this.dataDirectory };
    this.socketPath = join(resolveRunDirectory(this.dataDirectory, this.environment), "api.sock");
    this.#services = services;
    this.#front = this.#createFront();
    this.#server = createServer((socket) => this.#front.accept(socket));
  }

  static async start(services: FakeServices): Promise<FakeNode> {
    const node = new FakeNode(await mkdtemp(join(tmpdir(), "blixard-fake-")), services);
    await mkdir(dirname(node.socketPath), { recursive: true });
    node.#server.listen(node.socketPath);
    await once(node.#server, "listening");
    const endpoints = {
      nodeId: "node-1",
      pid: process.pid,
      startTime: "1",
      api: { unix: node.socketPath, tcp: "127.0.0.1:1" },
    };
    await writeFile(join(dirname(node.socketPath), ENDPOINTS_FILE), JSON.stringify(endpoints));
    return node;
  }

  /** Closes all connections, like a crash. The node keeps listening. */
  dropConnections(): void {
    this.#front.destroy();
    this.#front = this.#createFront();
  }

  /** HTTP/1.1 and HTTP/2 on one socket, like a node. */
  #createFront(): HttpFront {
    const limits = {
      ...{ maximumConnections: 100, maximumNodeConnections: 0, maximumStreamsPerConnection: 100 },
      ...{ maximumHeaderBytes: 65_536, headerTimeoutMs: 60_000, idleTimeoutMs: 60_000 },
    };
    const onRequest = connectNodeAdapter({ routes: (router) => this.#addRoutes(router, this.#services) });
    return createHttpFront({ limits, clock: createSystemClock(), onRequest, onOverload: () => undefined });
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.dropConnections();
    this.#server.close();
    await rm(this.directory, { recursive: true, force: true });
  }

  #addRoutes(router: ConnectRouter, services: FakeServices): void {
    const record: Interceptor = (next) => (request) => {
      this.calls.push({ method: `${request.service.typeName}/${request.method.name}`, headers: request.header });
      return next(request);
    };
    const options = { interceptors: [record] };
    router.service(ExplainService, services.explain ?? {}, options);
    router.service(VmService, services.vms ?? {}, options);
    router.service(GuestService, services.guests ?? {}, options);
    const listImages = (): { images: { name: string }[] } => ({ images: [{ name: "demo" }] });
    router.service(ImageService, { listImages, ...services.images }, options);
    router.service(TemplateService, services.templates ?? {}, options);
    router.service(ProjectService, { listProjects: () => ({}) }, options);
    router.service(NodeService, services.nodes ?? {}, options);
    router.service(GroupService, services.groups ?? {}, options);
    router.service(ServiceService, services.services ?? {}, options);
    router.service(JobService, services.jobs ?? {}, options);
    router.service(LogService, services.logs ?? {}, options);
    router.service(TrashService, services.trash ?? {}, options);
    router.service(ClusterService, services.cluster ?? {}, options);
    router.service(ApplyService, services.apply ?? {}, options);
    router.service(BackupService, services.backups ?? {}, options);
    router.service(VolumeService, services.volumes ?? {}, options);
    router.service(UsageService, services.usage ?? {}, options);
    router.service(Health, services.health ?? {}, options);
    const recordSpans: ServiceImpl<typeof TelemetryService>["recordSpans"] = ({ spans }) => {
      this.spans.push(...spans);
      return { accepted: spans.length };
    };
    router.service(TelemetryService, { recordSpans, ...services.telemetry }, options);
  }
}
