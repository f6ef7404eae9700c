/** Answers SummarizeServices: where each service is, how it is, and what was last released to it. */
import { create, toBinary } from "@bufbuild/protobuf";
import {
  type LastRelease,
  LastReleaseSchema,
  type ServiceSummary,
  ServiceSummarySchema,
  type SummarizeServicesRequest,
} from "#gen/api/blixard/v1/explain_pb.ts";
import type { Group } from "#gen/api/blixard/v1/group_pb.ts";
import type { Service } from "#gen/api/blixard/v1/service_pb.ts";
import { flatMapInTurns, type Turns } from "#base/turns.ts";
import { releaseStateName } from "#kinds/declared/group/group-texts.ts";
import { assignedOf } from "#kinds/declared/group/versions.ts";
import { urlOf, urlPortOf } from "#kinds/declared/network/route.ts";
import { publishedAddressesOf, serviceKind, serviceOf } from "#kinds/declared/network/service.ts";
import type { ObjectOf } from "#kinds/kind.ts";
import { findObject } from "#kinds/plan-object.ts";
import { type Principal, selectProjects } from "#model/access/principal.ts";
import { whyNotServing } from "#model/network/service-members.ts";
import type { Vm } from "#model/vm/vm.ts";
import type { StoreView } from "#store/cache/store-view.ts";
import { timeFromMessage, timeToMessage } from "#wire/common-codec.ts";
import { pageNameOf, parsePageRequest, readPage, selectPage } from "./pages.ts";
import { indexServiceParts, type ServiceParts } from "./service-parts.ts";

const MAXIMUM_NAMES = 20;

interface Reading {
  readonly view: StoreView;
  readonly principal: Principal;
  readonly nowMs: number;
  readonly turns: Turns;
}

/** @throws BlixardError INVALID_ARGUMENT, OBJECT_NOT_FOUND */
export async function summarizeServices({ view, principal, nowMs, turns }: Reading, request: SummarizeServicesRequest) {
  const wanted = parsePageRequest(request);
  const isSelected = selectProjects(principal, request);
  const all =
    request.name === ""
      ? view.objects(serviceKind).filter(({ metadata }) => isSelected(metadata.project))
      : [findObject(view, serviceKind, request)];
  const page = selectPage(all, wanted, { nameOf: ({ metadata }) => pageNameOf(metadata) });
  const indexes = new Map<string, ReturnType<typeof indexServiceParts>>();
  const summaries = await flatMapInTurns(page.items, turns, (service) => {
    const partsOf = indexes.getOrInsertComputed(service.metadata.project, (project) =>
      indexServiceParts(view, project, { nowMs, withEnded: false }),
    );
    return summarize(view, service, partsOf(service));
  });
  const fitting = readPage(summaries, wanted, {
    nameOf: pageNameOf,
    bytesOf: (summary) => toBinary(ServiceSummarySchema, summary).length,
  });
  return { services: fitting.items, nextPageToken: fitting.nextToken || page.nextToken };
}

function summarize(
  view: StoreView,
  service: ObjectOf<Service>,
  { routes, groups, vms, problems }: ServiceParts,
): ServiceSummary {
  const { project, name } = service.metadata;
  const namesOf = (objects: readonly ObjectOf[]) =>
    objects.slice(0, MAXIMUM_NAMES).map(({ metadata }) => metadata.name);
  const urls = routes.filter(({ spec }) => !spec.disabled).map(({ spec }) => urlOf(spec, urlPortOf(view, spec)));
  const singleVms = vms.filter(({ intent }) => intent.owner === undefined);
  const releases = [...groups.flatMap(releaseOfGroup), ...singleVms.map(releaseOfVm)];
  const [lastRelease] = releases.toSorted((one, other) => timeFromMessage(other.time) - timeFromMessage(one.time));
  return create(ServiceSummarySchema, {
    project,
    name,
    urls: [...urls, ...publishedAddressesOf(service.spec)].slice(0, MAXIMUM_NAMES),
    routes: namesOf(routes),
    groups: namesOf(groups),
    selectedCount: vms.length,
    servingCount: vms.filter((vm) => whyNotServing(serviceOf(service), vm) === "").length,
    problem: problems[0],
    lastRelease,
  });
}

function releaseOfGroup(group: ObjectOf<Group>): readonly LastRelease[] {
  return assignedOf(group)
    .versions.slice(0, 1)
    .map(({ number, release, created }) =>
      create(LastReleaseSchema, {
        kind: "group",
        name: group.metadata.name,
        version: number,
        state: releaseStateName(release?.state),
        time: release?.stateTime ?? created?.time,
      }),
    );
}

const releaseStates = { waiting: "preparing", proving: "rolling", undone: "failed", failed: "failed" } as const;

/** A release that has succeeded leaves no record, so the last change of the settings stands for it. */
function releaseOfVm({ intent: { name, release, operations, createTimeMs } }: Vm): LastRelease {
  const timeMs = release?.timeMs ?? operations.find(({ kind }) => kind === "update")?.timeMs ?? createTimeMs;
  const state = release === undefined ? "succeeded" : releaseStates[release.state];
  return create(LastReleaseSchema, { kind: "vm", name, state, time: timeToMessage(timeMs) });
}
