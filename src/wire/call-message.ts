/** Converts the question for a node's counts of calls, and its answer. */
import {
  CallLinkSchema,
  CallPartySchema,
  CallSubjectSchema,
  CallCountsSchema,
  CountedCallsSchema,
  CountedLinkSchema,
  CountedStepSchema,
  ReadCallsRequestSchema,
  ReadCallsResponseSchema,
} from "#gen/api/blixard/node/v1/call_pb.ts";
import {
  type CallCounts,
  type CallLink,
  type CallParty,
  type CountedCalls,
  partyKinds,
} from "#model/calls/call-counts.ts";
import {
  callOrders,
  type CallPoint,
  type CallQuery,
  type CallSubject,
  type CountedLink,
  type FoundCalls,
} from "#model/calls/call-query.ts";
import { oneOf, orElse, required } from "./field-rules.ts";
import { mapModel } from "./mapping.ts";

const kind = orElse(oneOf(partyKinds), "outside");
const party = required(mapModel<CallParty>().to(CallPartySchema, { kind }));
const link = required(mapModel<CallLink>().to(CallLinkSchema, { caller: party, callee: party }));
const counts = required(mapModel<CallCounts>().to(CallCountsSchema));

export const callQueryMapping = mapModel<CallQuery>().to(ReadCallsRequestSchema, {
  subjects: mapModel<CallSubject>().to(CallSubjectSchema, { kind }),
  order: orElse(oneOf(callOrders), "time"),
});

export const foundCallsMapping = mapModel<FoundCalls>().to(ReadCallsResponseSchema, {
  rows: mapModel<CountedCalls>().to(CountedCallsSchema, { link }),
  links: mapModel<CountedLink>().to(CountedLinkSchema, { link }),
  points: mapModel<CallPoint>().to(CountedStepSchema, { requests: counts, others: counts }),
});
