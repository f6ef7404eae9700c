/** Errors for objects that a request names, and that do not exist. */
import { BlixardError } from "#base/errors.ts";
import { DEFAULT_PROJECT, inProject } from "./project.ts";

/** A project that the caller may not see gets the same error. */
export function projectNotFound(project: string): BlixardError {
  return new BlixardError("OBJECT_NOT_FOUND", `there is no project ${project}`, {
    field: "project",
    hint: "`blixard project list` shows those that exist.",
  });
}

/** @param reference name or ID */
export function vmNotFound(reference: string, project = DEFAULT_PROJECT): BlixardError {
  return new BlixardError("VM_NOT_FOUND", `there is no VM ${reference}${inProject(project)}`, {
    field: "vm",
    hint: "`blixard vm list` shows all VMs.",
  });
}

export function vmHasNoNode(name: string): BlixardError {
  return new BlixardError("VM_NOT_ON_NODE", `${name} is not on any node`, {
    hint: `\`blixard vm get ${name}\` shows what it waits for.`,
  });
}

export function nodeNotFound(nodeId: string): BlixardError {
  return new BlixardError("NODE_NOT_FOUND", `there is no node ${nodeId}`, {
    field: "node",
    hint: "`blixard node list` shows all nodes.",
  });
}

/** Its record stays while VMs wait for its disks. */
export function nodeWasRemoved(nodeId: string): BlixardError {
  return new BlixardError("NODE_NOT_FOUND", `node ${nodeId} was removed from the cluster`, {
    hint: "To add it again: `blixard cluster token create`.",
  });
}

export function imageNotFound(name: string, field?: string): BlixardError {
  return new BlixardError("IMAGE_NOT_FOUND", `there is no image named ${name}`, {
    field,
    hint: "`blixard image list` shows all images.",
  });
}

/** @param isImage there is an image of this name, but no guest was saved in it */
export function templateNotFound(name: string, field: string, isImage = false): BlixardError {
  const message = isImage ? `${name} is an image, not a template` : `there is no template ${name}`;
  return new BlixardError("IMAGE_NOT_FOUND", message, {
    field,
    hint: "`blixard template list` shows all templates.",
  });
}
