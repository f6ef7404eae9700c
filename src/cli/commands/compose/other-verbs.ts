/** The verbs of Compose that `blixard compose` lacks, each with the reason and the way out. */
const NO_CONTAINERS = "the files of a service are not an image on this machine";
const NEEDS_DOCKER = ["it concerns Docker, and not the cluster", "Use `docker compose` for it."] as const;

export const missingComposeVerbs: Readonly<Record<string, readonly [reason: string, hint: string]>> = {
  attach: ["a program has no terminal and no input", "Use `blixard compose logs -f`, or `blixard compose exec`."],
  commit: [NO_CONTAINERS, "Change its Dockerfile, or use `blixard vm export`."],
  create: ["an apply proves that the services work, so it starts them", "Run `up -d`, and then `stop`."],
  events: ["the cluster has events of VMs, and not of containers", "Use `blixard vm watch`."],
  export: [NO_CONTAINERS, "Use `blixard compose cp`, or `blixard vm export`."],
  images: ["images belong to the cluster", "Use `blixard image list`, or `blixard compose config --images`."],
  pause: ["only single VMs can be paused", "Use `blixard compose stop`, or `blixard vm pause`."],
  top: ["the cluster does not list the processes of guests", "Use `blixard compose exec SERVICE ps`."],
  unpause: ["only single VMs can be paused", "Use `blixard compose start`, or `blixard vm resume`."],
  volumes: ["volumes belong to the cluster", "Use `blixard volume list`, or `blixard compose config --volumes`."],
  wait: ["a service starts again when it ends", "Use `blixard compose run`, or `up --exit-code-from SERVICE`."],
  watch: ["files are not watched", "Run `blixard compose up -d` again after a change."],
  ...{ bridge: NEEDS_DOCKER, publish: NEEDS_DOCKER, push: NEEDS_DOCKER, alpha: NEEDS_DOCKER },
};
