/** Maps the calls about a VM's serial log to their messages, for the caller and the handler. */
import {
  LogPartSchema,
  LogPieceSchema,
  LogPositionSchema,
  ReadLogRequestSchema,
  ReadLogResponseSchema,
} from "#gen/api/blixard/node/v1/machine_pb.ts";
import type { LogChunk, ReadLogOptions } from "#agent/machines.ts";
import { invalid } from "#model/names.ts";
import type { LogPart, LogPiece, LogPosition } from "#model/vm/vm-log.ts";
import { type Codec, omitEmpty } from "#wire/field-rules.ts";
import { mapModel } from "#wire/mapping.ts";

const exactNumber: Codec<number, bigint> = {
  toWire: BigInt,
  fromWire(wire) {
    if (wire <= Number.MAX_SAFE_INTEGER) return Number(wire);
    throw invalid("position", "no log has such a position", "Use the position from an earlier response.");
  },
};

const positionRules = { epoch: exactNumber, offset: exactNumber };
const positionMapping = mapModel<LogPosition>().to(LogPositionSchema, positionRules);

export const logPieceMapping = mapModel<LogPiece>().to(LogPieceSchema, positionRules);
export const logPartMapping = mapModel<LogPart>().to(LogPartSchema, positionRules);
export const logChunkMapping = mapModel<LogChunk>().to(ReadLogResponseSchema, { end: positionMapping });
export const readLogMapping = mapModel<ReadLogOptions & { readonly vmId: string }>().to(ReadLogRequestSchema, {
  after: positionMapping,
  earlier: omitEmpty(),
});
