/** Converts the traffic of a service to the API's message, and adds up the messages of several nodes. */
import type { GetServiceTrafficResponse } from "#gen/api/blixard/v1/usage_pb.ts";
import {
  durationBoundsMs,
  type MemberTraffic,
  type ServiceTraffic,
  sumTraffic,
  type Traffic,
} from "#model/network/traffic.ts";
import { usageResolutionFor, usageStepTimes } from "#model/usage.ts";
import { durationToMessage, timeFromMessage, timeToMessage } from "./common-codec.ts";

export function trafficToMessage(traffic: ServiceTraffic | undefined) {
  if (traffic === undefined) return {};
  const countsOf = (counts: Traffic) => ({ ...counts, durations: [...counts.durations] });
  return {
    recent: countsOf(traffic.recent),
    members: traffic.members.map((member) => ({ ...member, recent: countsOf(member.recent) })),
    points: traffic.points.map((point) => ({ ...countsOf(point), time: timeToMessage(point.timeMs) })),
  };
}

/** Its memory does not grow with the number of nodes. */
export function createTrafficSum(historyMs: number, nowMs: number) {
  let recent = sumTraffic([]);
  const steps = new Map(usageStepTimes(historyMs, nowMs).map((timeMs) => [timeMs, recent]));
  const members = new Map<string, MemberTraffic>();
  return {
    add(answer: GetServiceTrafficResponse): void {
      recent = sumTraffic([recent, answer.recent]);
      for (const point of answer.points) {
        const timeMs = timeFromMessage(point.time) ?? 0;
        if (steps.has(timeMs)) steps.set(timeMs, sumTraffic([steps.get(timeMs), point]));
      }
      for (const { vmName, ...member } of answer.members) {
        const known = members.get(vmName);
        const inProgress = member.inProgress + (known?.inProgress ?? 0);
        members.set(vmName, { vmName, recent: sumTraffic([known?.recent, member.recent]), inProgress });
      }
    },
    toMessage: () => ({
      ...trafficToMessage({
        recent,
        members: [...members.values()].toSorted((left, right) => (left.vmName < right.vmName ? -1 : 1)),
        points: [...steps].map(([timeMs, counts]) => ({ ...counts, timeMs })),
      }),
      step: durationToMessage(usageResolutionFor(historyMs).stepMs),
      durationBoundsSeconds: durationBoundsMs.map((boundMs) => boundMs / 1000),
    }),
  };
}
