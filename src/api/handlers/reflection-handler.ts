/** gRPC server reflection. */
import {
  create,
  createRegistry,
  type DescFile,
  type DescService,
  fromBinary,
  type MessageInitShape,
  toBinary,
} from "@bufbuild/protobuf";
import { FileDescriptorProtoSchema } from "@bufbuild/protobuf/wkt";
import { Code, type ServiceImpl } from "@connectrpc/connect";
import {
  ServerReflectionRequestSchema,
  ServerReflectionResponseSchema,
  type ServerReflection,
  type ServerReflectionRequest,
  type ServerReflectionResponse,
} from "#gen/grpc/grpc/reflection/v1/reflection_pb.ts";
import {
  ServerReflectionRequestSchema as OldRequestSchema,
  ServerReflectionResponseSchema as OldResponseSchema,
  type ServerReflection as OldServerReflection,
} from "#gen/grpc/grpc/reflection/v1alpha/reflection_pb.ts";

export function createReflectionHandler(services: readonly DescService[]) {
  const answer = createAnswers(services);
  const respond = (request: ServerReflectionRequest): ServerReflectionResponse =>
    create(ServerReflectionResponseSchema, {
      validHost: request.host,
      originalRequest: request,
      messageResponse: answer(request.messageRequest),
    });

  const v1: ServiceImpl<typeof ServerReflection> = {
    async *serverReflectionInfo(requests) {
      for await (const request of requests) yield respond(request);
    },
  };
  /** This service has the same messages under their older name, which most clients still use. */
  const v1alpha: ServiceImpl<typeof OldServerReflection> = {
    async *serverReflectionInfo(requests) {
      for await (const old of requests) {
        const request = fromBinary(ServerReflectionRequestSchema, toBinary(OldRequestSchema, old));
        yield fromBinary(OldResponseSchema, toBinary(ServerReflectionResponseSchema, respond(request)));
      }
    },
  };
  return { v1, v1alpha };
}

type Question = ServerReflectionRequest["messageRequest"];
type Answer = NonNullable<MessageInitShape<typeof ServerReflectionResponseSchema>["messageResponse"]>;

function createAnswers(services: readonly DescService[]): (question: Question) => Answer {
  const files = new Map<string, DescFile>();
  for (const service of services) collectFiles(service.file, files);
  const registry = createRegistry(...files.values());
  const serviceNames = services.map((service) => service.typeName).toSorted();

  return (question) => {
    switch (question.case) {
      case "listServices":
        return { case: "listServicesResponse", value: { service: serviceNames.map((name) => ({ name })) } };
      case "fileByFilename":
        return fileAnswer(files.get(question.value), question.value);
      case "fileContainingSymbol":
        return fileAnswer(fileOfSymbol(registry, question.value), question.value);
      case "fileContainingExtension":
      case "allExtensionNumbersOfType":
        return notFound("there are no extensions");
      default:
        return failure(Code.InvalidArgument, "the request is empty");
    }
  };
}

function collectFiles(file: DescFile, files: Map<string, DescFile>): void {
  if (files.has(file.proto.name)) return;
  for (const dependency of file.dependencies) collectFiles(dependency, files);
  files.set(file.proto.name, file);
}

/** Finds types and services by name, and methods by their service. */
function fileOfSymbol(registry: ReturnType<typeof createRegistry>, symbol: string): DescFile | undefined {
  const name = symbol.replace(/^\./, "");
  return (registry.get(name) ?? registry.getService(name.slice(0, Math.max(0, name.lastIndexOf(".")))))?.file;
}

/** The file and all its imports, so that one response is sufficient. Each comes before what it imports. */
function fileAnswer(file: DescFile | undefined, asked: string): Answer {
  if (file === undefined) return notFound(`the node does not know ${JSON.stringify(asked.slice(0, 128))}`);
  const files = new Map<string, DescFile>();
  collectFiles(file, files);
  const encoded = Array.from(files.values(), ({ proto }) => toBinary(FileDescriptorProtoSchema, proto));
  return { case: "fileDescriptorResponse", value: { fileDescriptorProto: encoded.toReversed() } };
}

const notFound = (message: string): Answer => failure(Code.NotFound, message);

function failure(errorCode: Code, errorMessage: string): Answer {
  return { case: "errorResponse", value: { errorCode, errorMessage } };
}
