// The steps that make the root of a program, in the guest's own mount namespace.

#include "steps.h"

// It lists the empty files that exist only to be mounted over. A program would take them for a configuration.
#define PLACEHOLDERS "/.blixard/placeholders"

static const char *new_data_mark = "", *giver;
static struct user receiver;
// The index is the kernel's number of a mount. It reuses the lowest free one.
static bool is_mount_of_files[1024 * 1024];

// The file may end without a line break.
static void add_line(const char *path, const char *line) {
  char last = '\n';
  RESOLVE(found, root, path);
  make_path(found, S_IFREG);
  int file = must(open_file(found, O_RDWR | O_APPEND));
  sys(pread64, file, &last, 1, facts_of(found).stx_size - 1);
  for (const char *const *part = WORDS(last == '\n' ? "" : "\n", line, "\n"); *part != NULL; part++)
    must(write_fully(file, *part, length_of(*part)));
  close_file(&file);
}

static struct user find_in_root(const char *user) {
  RESOLVE(users, root, "/etc/passwd");
  RESOLVE(groups, root, "/etc/group");
  return find_account(users, groups, user);
}

struct user find_owner(void) {
  char user[256];
  RESOLVE(path, root, "/run/blixard/user");
  return find_in_root(read_line(path, user, sizeof user));
}

bool is_on_mounted_files(const char *path) {
  return is_mount_of_files[facts_of(path).stx_mnt_id];
}

const char *bare_root(void) {
  static char path[32];
  return JOIN(path, "/proc/self/fd/", decimal(clone_mount(root, true)).text);
}

void report_new_data(void) {
  sys(mknod, new_data_mark, S_IFREG | 0600);
}

// It is shared, so that the program's own namespace gets what is mounted later.
void mount_root(char **words) {
  new_data_mark = words[2];
  JOIN(target, JOIN(root, words[0]));
  if (is_mount(root)) remove_mount(root);
  bind_mount(words[1], false);
  must(sys(mount, NULL, root, NULL, MS_SHARED));
}

// /run stays the same tmpfs, because the guest needs what is mounted in it.
void mount_new(char **words) {
  long flags = 0;
  RESOLVE(run, root, "/run");
  RESOLVE(source, "", words[1]);
  parse_number(words[3], INT_MAX, &flags);
  if (equal(target, run) && is_mount(run)) flags |= MS_REMOUNT;
  make_path(target, S_IFDIR);
  must(sys(mount, *words[1] == '/' ? source : words[1], target, words[2], flags, words[4]));
}

void mount_bind(char **words) {
  bind_mount(words[1], false);
}

void fill_from_image(char **words) {
  RESOLVE(original, bare_root(), words[0]);
  if (count_entries(original) > 0) run_or_refuse(WORDS("cp", "-aT", original, target));
  copy_owner(original, target);
}

void share_file(char **words) {
  char link[1];
  join(target + length_of(target), NAME_MAX, WORDS("/", words[1]));
  bool is_link = sys(readlink, target, link, sizeof link) > 0;
  if (is_link && exists(words[2])) must(sys(unlink, target));
  if (exists(words[2])) bind_mount(words[2], false);
  else if (!is_link) make_path(target, S_IFREG);
}

void add_account(char **words) {
  if (*find_in_root(words[1]).name == 0) add_line(words[0], words[2]);
}

static void give_file(const char *path, const struct stat *facts) {
  char owner[32];
  if (*giver == 0 || equal(giver, JOIN(owner, decimal(facts->st_uid).text, ":", decimal(facts->st_gid).text)))
    must(sys(lchown, path, receiver.id, receiver.group));
}

void give_files(const char *folder, const char *from, const char *model) {
  receiver = find_owner();
  giver = from;
  if (receiver.id == 0 && *model != 0) receiver = (struct user){.id = facts_of(model).stx_uid, .group = facts_of(model).stx_gid};
  if (receiver.id != 0) walk(folder, give_file);
}

static void mount_over(const char *path, const char *source, bool is_read_only) {
  if (exists(target) && is_folder(target) != is_folder(source))
    refuse(WORDS("the files cannot be mounted at ", path, ": the image has a ", is_folder(target) ? "folder" : "file", " there"));
  if (!exists(target) && !is_folder(source) && !is_within(path, "/run")) add_line(PLACEHOLDERS, after(target, root));
  bind_mount(source, is_read_only);
}

void mount_files(char **words) {
  RESOLVE(model, root, words[4]);
  give_files(words[1], words[3], *words[4] == 0 ? "" : model);
  mount_over(words[0], words[1], equal(words[2], "ro"));
  is_mount_of_files[facts_of(target).stx_mnt_id] = true;
}

// A program that starts as root often continues as another user. So all users may read its secrets, as in Docker.
void mount_secret(char **words) {
  follow(JOIN(root, words[0]), words[2], target, "");
  struct user owner = find_in_root(words[3]);
  must(sys(chown, words[1], owner.id, owner.group));
  must(sys(chmod, words[1], octal_or(words[4], owner.id == 0 ? 0444 : 0600)));
  if (!is_same_file(words[1], target)) mount_over(words[2], words[1], false);
  *root = 0;
}

void remove_placeholders(char **words) {
  static char text[1024 * 1024];
  char *lines = text;
  read_text(target, text, sizeof text);
  sys(unlink, target);
  for (char *path; *(path = split(&lines, '\n')) != 0;) {
    follow(root, path, target, "");
    // Before the mounts, a missing one may be on a volume.
    if (is_mount(target) || (!exists(target) && equal(words[1], "before-mounts"))) add_line(PLACEHOLDERS, path);
    else if (S_ISREG(facts_of(target).stx_mode) && facts_of(target).stx_size == 0) sys(unlink, target);
  }
}
