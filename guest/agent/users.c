// Users and groups as /etc/passwd and /etc/group list them. This only runs in a process of its own, so nothing is freed.

#include "agent.h"

#include <sys/stat.h>

enum { MAXIMUM_LIST_BYTES = 8 * 1024 * 1024, MAXIMUM_GROUPS = 256, LAST_ID = UINT32_MAX - 1L };

static const char *users_path = "/etc/passwd", *groups_path = "/etc/group";

// A missing file is an empty list.
static char *load(const char *path) {
  char *text = allocate(MAXIMUM_LIST_BYTES);
  if (text == NULL) fail(-ENOMEM, "process");
  read_text(path, text, MAXIMUM_LIST_BYTES);
  return text;
}

// A number needs no account. As in Docker, it then has the group 0.
static struct user find_user(const char *wanted) {
  long number = -1;
  bool is_number = parse_number(wanted, LAST_ID, &number);
  for (char *lines = load(users_path); lines != NULL;) {
    char *fields = split(&lines, '\n');
    struct user user = {.name = split(&fields, ':')};
    split(&fields, ':');
    if (!parse_number(split(&fields, ':'), LAST_ID, &user.id)) continue;
    if (!parse_number(split(&fields, ':'), LAST_ID, &user.group)) continue;
    split(&fields, ':');
    user.home = split(&fields, ':');
    user.shell = split(&fields, ':');
    if (is_number ? user.id == number : equal(user.name, wanted)) return user;
  }
  if (!is_number) fail(-ENOENT, "user");
  return (struct user){.id = number, .name = "", .home = "/", .shell = ""};
}

static bool is_member(char *members, const char *name) {
  while (*name != 0 && members != NULL)
    if (equal(split(&members, ','), name)) return true;
  return false;
}

// Sets the user's group to the wanted one, unless that is empty. Returns the number of its groups: that one, and those
// that list the user. With a wanted group, the OCI image specification leaves these out.
static size_t find_groups(struct user *user, const char *wanted, uint32_t groups[static MAXIMUM_GROUPS]) {
  bool is_found = *wanted == 0 || parse_number(wanted, LAST_ID, &user->group);
  size_t count = 1;
  for (char *lines = load(groups_path); lines != NULL;) {
    char *fields = split(&lines, '\n'), *name = split(&fields, ':');
    long id;
    split(&fields, ':');
    if (!parse_number(split(&fields, ':'), LAST_ID, &id)) continue;
    if (!is_found && equal(name, wanted)) {
      user->group = id;
      is_found = true;
    }
    if (*wanted == 0 && id != user->group && count < MAXIMUM_GROUPS && is_member(fields, user->name)) groups[count++] = id;
  }
  if (!is_found) fail(-ENOENT, "group");
  groups[0] = user->group;
  return count;
}

static bool is_null_device(int file) {
  struct stat status;
  return sys(fstat, file, &status) == 0 && S_ISCHR(status.st_mode) && status.st_rdev == (1 << 8 | 3);
}

struct user find_account(const char *users, const char *groups, const char *text) {
  char names[256], *rest = JOIN(names, text);
  users_path = users, groups_path = groups;
  struct user user = find_user(split(&rest, ':'));
  find_groups(&user, split(&rest, ':'), (uint32_t[MAXIMUM_GROUPS]){0});
  return user;
}

struct user become_user(const char *text) {
  char names[256], *rest = JOIN(names, text);
  if (*names == 0 || *names == ':') fail(-ENOENT, "user");
  uint32_t groups[MAXIMUM_GROUPS];
  struct user user = find_user(split(&rest, ':'));
  size_t count = find_groups(&user, split(&rest, ':'), groups);
  // An agent without privileges can only stay who it is.
  if (user.id != 0 && user.id == sys(getuid)) return user;
  // Programs open them again, as /dev/stdout or as their terminal.
  for (int file = 0; file < REPORT_FILE && user.id != 0; file++)
    if (!is_null_device(file)) sys(fchown, file, user.id, user.group);
  // A user namespace may forbid this, even to its root.
  long result = sys(setgroups, count, groups);
  if (user.id != sys(getuid)) or_fail(result, "user");
  or_fail(sys(setgid, user.group), "user");
  or_fail(sys(setuid, user.id), "user");
  return user;
}
