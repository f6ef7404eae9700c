/** The consensus members as a table. */
import type { ClusterMember } from "#gen/api/blixard/v1/cluster_pb.ts";
import { approximateSize } from "#base/quantity.ts";
import { renderTable, type TableLayout } from "../../output/table.ts";
import { memberHealth, memberName, memberRole } from "#view/cluster-texts.ts";
import { ageText } from "#view/time.ts";

export function memberTable(members: readonly ClusterMember[], nowMs: number, layout: TableLayout): readonly string[] {
  return renderTable<ClusterMember>(
    [
      { title: "SERVER", value: memberName },
      { title: "ROLE", value: memberRole },
      {
        title: "HEALTH",
        value: memberHealth,
        style: ({ healthy }) => (healthy ? "green" : "red"),
      },
      { title: "VERSION", value: ({ version }) => version },
      { title: "TERM", align: "right", value: (member) => known(member, String(member.raftTerm)) },
      { title: "INDEX", align: "right", value: (member) => known(member, String(member.raftIndex)) },
      {
        title: "DATABASE",
        align: "right",
        value: (member) => known(member, approximateSize(Number(member.databaseSizeBytes))),
      },
      { title: "REPORTED", value: ({ reportTime }) => ageText(reportTime, nowMs) },
    ],
    members,
    layout,
  );
}

/** A member that never reported has no values. */
function known({ reportTime }: ClusterMember, text: string): string {
  return reportTime === undefined ? "" : text;
}
