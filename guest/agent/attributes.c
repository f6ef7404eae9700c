// Copies extended attributes, such as ACLs and capabilities, which the cp of BusyBox leaves behind.

#include "agent.h"

#include <linux/limits.h>
#include <sys/stat.h>

static long copy_own_attributes(const char *from, const char *to) {
  static char names[XATTR_LIST_MAX], value[XATTR_SIZE_MAX];
  long size = sys(llistxattr, from, names, sizeof names);
  for (long at = 0; at < size; at += length_of(names + at) + 1) {
    long result = sys(lgetxattr, from, names + at, value, sizeof value);
    if (result >= 0) result = sys(lsetxattr, to, names + at, value, result, 0);
    if (result < 0) return result;
  }
  return size < 0 && size != -EOPNOTSUPP ? size : 0;
}

// Returns 0, or a negative error.
static long copy_tree(const char *from, const char *to) {
  struct stat file;
  long result = sys(lstat, from, &file);
  if (result == 0) result = copy_own_attributes(from, to);
  if (result < 0 || !S_ISDIR(file.st_mode)) return result;
  struct directory directory;
  open_directory(&directory, from);
  for (const char *name; result == 0 && (name = next_name(&directory)) != NULL;) {
    char inner_from[PATH_MAX], inner_to[PATH_MAX];
    result = copy_tree(JOIN(inner_from, from, "/", name), JOIN(inner_to, to, "/", name));
  }
  close_file(&directory.file);
  return result < 0 ? result : directory.end;
}

bool copy_attributes(const char *from, const char *to, bool is_recursive) {
  long result = is_recursive ? copy_tree(from, to) : copy_own_attributes(from, to);
  if (result < 0) complain(WORDS("the kernel reports error ", decimal(-result).text, " for an extended attribute\n"));
  return result == 0;
}
