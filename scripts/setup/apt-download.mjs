import { createHash } from "node:crypto";
import { existsSync, mkdirSync, readFileSync, rmSync } from "node:fs";
import { join } from "node:path";
import { runCommand, tryCommand } from "./run-command.mjs";
import { SetupError } from "./setup-error.mjs";

// apt checks every file against the signed package lists. Its sandbox user could not write into the cache, which
// belongs to the current user.
const UNSANDBOXED = ["-o", "APT::Sandbox::User=root"];

/**
 * Downloads packages with everything they depend on that `isWanted` names, without installing them. The
 * system's package lists are used when they will do; else private ones are fetched into the cache, which
 * needs no root and changes nothing outside.
 * @param {{ roots: string[], isWanted: (name: string) => boolean, downloadDir: string, listsDir: string, needsFreshLists?: boolean, say: (text: string) => void }} options
 * @returns {Promise<string[]>} the .deb files
 */
export async function downloadPackages({ roots, isWanted, downloadDir, listsDir, needsFreshLists = false, say }) {
  for (const folder of [downloadDir, listsDir]) mkdirSync(folder, { recursive: true });
  // Without these files, apt reads all lists again for each command. Container images often disable them.
  const index = ["pkgcache", "srcpkgcache"].flatMap((name) => ["-o", `Dir::Cache::${name}=${join(listsDir, name)}`]);
  if (needsFreshLists) {
    return downloadFrom([...(await fetchPrivateLists(listsDir)), ...index], { roots, isWanted, downloadDir, say });
  }
  try {
    return await downloadFrom(index, { roots, isWanted, downloadDir, say });
  } catch (error) {
    if (!(error instanceof SetupError)) throw error;
    say("the package lists of the system will not do; apt-get update into the cache");
    const privateLists = await fetchPrivateLists(listsDir);
    return downloadFrom([...privateLists, ...index], { roots, isWanted, downloadDir, say });
  }
}

/**
 * @param {string[]} lists apt's options that select the package lists
 * @param {{ roots: string[], isWanted: (name: string) => boolean, downloadDir: string, say: (text: string) => void }} options
 */
async function downloadFrom(lists, { roots, isWanted, downloadDir, say }) {
  const names = await resolvePackages(lists, roots, isWanted);
  const download = ["apt-get", ...UNSANDBOXED, ...lists, "download"];
  // Must run in another folder, because apt does not list files that are already in the current one.
  const files = parseUris(await runCommand([...download, "--print-uris", ...names], { cwd: "/" }));
  if (files.length !== names.length) throw new SetupError(`apt knows ${files.length} of ${names.length} packages`);
  for (const file of files) removeDamaged(join(downloadDir, file.name), file.checksum);
  say(`apt-get download ${names.join(" ")}`);
  await runCommand([...download, ...names], { cwd: downloadDir });
  return files.map((file) => join(downloadDir, file.name));
}

/**
 * @param {string} listsDir
 * @returns {Promise<string[]>}
 */
async function fetchPrivateLists(listsDir) {
  const lists = join(listsDir, "lists");
  mkdirSync(join(lists, "partial"), { recursive: true });
  mkdirSync(join(listsDir, "archives", "partial"), { recursive: true });
  const options = ["-o", `Dir::State::lists=${lists}`, "-o", `Dir::Cache=${listsDir}`];
  // An unreachable third-party source is no problem if the download works.
  await tryCommand(["apt-get", ...UNSANDBOXED, ...options, "update"]);
  return options;
}

/**
 * @param {string[]} lists
 * @param {string[]} roots
 * @param {(name: string) => boolean} isWanted
 */
async function resolvePackages(lists, roots, isWanted) {
  // One call, because apt-cache may need seconds to read its lists.
  const listing = await runCommand(["apt-cache", ...lists, "depends", "--recurse", "--important", ...roots]);
  const dependencies = parseDependencies(listing);
  const names = new Set(roots);
  // The loop also reaches names that are added meanwhile.
  for (const name of names) {
    for (const next of dependencies.get(name) ?? []) if (isWanted(next)) names.add(next);
  }
  return [...names].sort();
}

/**
 * @param {string} listing the output of `apt-cache depends`
 * @returns {Map<string, string[]>} for each package, the names of real packages that it depends on
 */
export function parseDependencies(listing) {
  const dependencies = new Map();
  /** @type {string[]} */
  let names = [];
  for (const line of listing.split("\n")) {
    if (/^\S/.test(line)) dependencies.set(line, (names = []));
    const match = /^\s*\|?(?:Pre)?Depends: ([a-z0-9][a-z0-9.+-]*)(?::any)?$/.exec(line);
    if (match?.[1] !== undefined) names.push(match[1]);
    const provider = /^ {4}([a-z0-9][a-z0-9.+-]*)$/.exec(line);
    if (provider?.[1] !== undefined) names.push(provider[1]);
  }
  return dependencies;
}

/**
 * apt continues an interrupted download, but does not verify one that has the right size.
 * @param {string} file
 * @param {string} checksum such as "SHA256:01ab…"
 */
function removeDamaged(file, checksum) {
  if (!existsSync(file)) return;
  const [algorithm = "", digest] = checksum.split(":");
  if (createHash(algorithm).update(readFileSync(file)).digest("hex") !== digest) rmSync(file);
}

/**
 * @param {string} listing the output of `apt-get download --print-uris`: 'uri' file size hash
 * @returns {{ name: string, checksum: string }[]} Debian uses SHA-256, Ubuntu SHA-512
 */
export function parseUris(listing) {
  const files = [];
  for (const line of listing.split("\n")) {
    const match = /^'[^']+' (\S+\.deb) \d+ (SHA(?:256|512):[0-9a-f]+)$/.exec(line);
    if (match?.[1] !== undefined && match[2] !== undefined) files.push({ name: match[1], checksum: match[2] });
  }
  return files;
}
