// Paths, files and mounts for the steps. The guest follows an image's links itself, because they are meant for its root.

#include "steps.h"

#include <linux/limits.h>

enum { MAXIMUM_LINKS = 40 };

bool follow(const char *base, const char *path, char found[static PATH_MAX], const char *place) {
  char pending[PATH_MAX], link[PATH_MAX], *rest = JOIN(pending, path);
  size_t top = length_of(join(found, PATH_MAX, WORDS(base))), end = top;
  bool passes = false;
  for (int links = 0; rest != NULL; found[end] = 0) {
    char *part = split(&rest, '/');
    while (equal(part, "..") && end > top && found[--end] != '/') continue;
    if (*part == 0 || equal(part, ".") || equal(part, "..")) continue;
    size_t more = length_of(join(found + end, PATH_MAX - end, WORDS("/", part)));
    passes |= equal(found, place);
    long size = more == 0 ? must(-ENAMETOOLONG) : sys(readlink, found, link, sizeof link - 1);
    if (size < 0) {
      end += more;
      continue;
    }
    if (++links > MAXIMUM_LINKS || !*join(link + size, sizeof link - size, WORDS("/", rest ?: ""))) must(-ELOOP);
    rest = JOIN(pending, link);
    if (*link == '/') end = top;
  }
  return passes;
}

bool is_within(const char *path, const char *folder) {
  const char *rest = after(path, folder);
  return rest != NULL && (*rest == 0 || *rest == '/');
}

bool is_system_path(const char *path) {
  for (const char *const *folder = WORDS("/proc", "/sys", "/dev", "/run/blixard", "/.blixard"); *folder != NULL; folder++)
    if (is_within(path, *folder)) return true;
  return *path == 0 || equal(path, "/run");
}

struct statx facts_of(const char *path) {
  struct statx facts = {0};
  sys(statx, AT_FDCWD, *path == 0 ? "/" : path, 0, STATX_BASIC_STATS | STATX_MNT_ID, &facts);
  return facts;
}

bool is_same_device(const char *one, const char *other) {
  struct statx a = facts_of(one), b = facts_of(other);
  return a.stx_dev_major == b.stx_dev_major && a.stx_dev_minor == b.stx_dev_minor;
}

long count_entries(const char *path) {
  struct directory folder;
  long count = 0;
  for (open_directory(&folder, path); count < 2 && next_name(&folder) != NULL;) count++;
  close_file(&folder.file);
  return folder.end < 0 ? -1 : count;
}

void make_path(const char *path, int type) {
  if (exists(path)) return;
  char folder[PATH_MAX], *name = folder + length_of(JOIN(folder, path));
  while (name > folder && *--name != '/') continue;
  *name++ = 0;
  make_path(folder, S_IFDIR);
  int writable = sys(access, folder, W_OK) == -EROFS ? clone_mount(folder, false) : -1;
  if (writable >= 0) path = name;
  must(type == S_IFDIR ? sys(mkdirat, writable, path, 0755) : sys(mknodat, writable, path, S_IFREG | 0644));
  close_file(&writable);
}

// A mount is read-only before it is attached, because a later change would not reach the program's namespace.
int clone_mount(const char *path, bool is_read_only) {
  struct mount_attr change = {.propagation = MS_PRIVATE};
  *(is_read_only ? &change.attr_set : &change.attr_clr) = MOUNT_ATTR_RDONLY;
  int mount = must(sys(open_tree, AT_FDCWD, path, OPEN_TREE_CLONE));
  must(sys(mount_setattr, mount, "", AT_EMPTY_PATH, &change, sizeof change));
  return mount;
}

void bind_mount(const char *source, bool is_read_only) {
  make_path(target, is_folder(source) ? S_IFDIR : S_IFREG);
  int mount = clone_mount(source, is_read_only);
  must(sys(move_mount, mount, "", AT_FDCWD, target, MOVE_MOUNT_F_EMPTY_PATH));
  close_file(&mount);
}

// The namespaces of programs began as copies of the guest's. They lose the mount together with its folder.
void remove_mount(const char *path) {
  must(sys(umount2, path, MNT_DETACH));
  must(sys(rmdir, path));
}

void walk(const char *path, void (*visit)(const char *path, const struct stat *facts)) {
  struct stat facts;
  struct directory folder;
  char inner[PATH_MAX];
  must(sys(lstat, path, &facts));
  visit(path, &facts);
  if (!S_ISDIR(facts.st_mode)) return;
  open_directory(&folder, path);
  for (const char *name; (name = next_name(&folder)) != NULL;) walk(JOIN(inner, path, "/", name), visit);
  close_file(&folder.file);
}

void remove_tree(const char *path) {
  if (exists(path)) run_or_refuse(WORDS("rm", "-rf", path));
}

static const char *copied_from, *copied_to;

// The cp of BusyBox leaves extended attributes behind, such as ACLs and capabilities.
static void copy_attributes(const char *from, const struct stat *) {
  static char names[XATTR_LIST_MAX], value[XATTR_SIZE_MAX], to[PATH_MAX];
  JOIN(to, copied_to, after(from, copied_from));
  long size = sys(llistxattr, from, names, sizeof names);
  for (char *name = names; name < names + size; name += length_of(name) + 1) {
    long length = must(sys(lgetxattr, from, name, value, sizeof value));
    must(sys(lsetxattr, to, name, value, length, 0));
  }
}

void copy_owner(const char *from, const char *to) {
  struct statx facts = facts_of(from);
  must(sys(chown, to, facts.stx_uid, facts.stx_gid));
  must(sys(chmod, to, facts.stx_mode & 07777));
  copied_to = to;
  copy_attributes(copied_from = from, NULL);
}

void copy_tree(const char *from, const char *to, const char *failure) {
  remove_tree(to);
  make_path(to, S_IFDIR);
  const char *reason = run_tool(WORDS("cp", "-aT", from, to));
  if (reason != NULL) refuse(WORDS(failure, ": ", reason));
  copy_owner(from, to);
  walk(from, copy_attributes);
  int file = must(open_file(to, O_RDONLY));
  must(sys(syncfs, file));
  close_file(&file);
}
