// Reads and writes files for the node, with the root, the user and the directory of a command. The guest needs no tools.

#include "agent.h"

#include <signal.h>
#include <sys/random.h>
#include <sys/stat.h>
#include <unistd.h>

enum { INPUT, OUTPUT, PERMISSIONS = 07777 };

static char buffer[64 * 1024];

static long parse_mode(const char *text) {
  long mode;
  if (!parse_number(text, PERMISSIONS, &mode)) fail(-EINVAL, "request");
  return mode;
}

// Returns 0, or a negative error.
static long copy_content(int source, int target) {
  long result;
  while ((result = sys(read, source, buffer, sizeof buffer)) > 0)
    if ((result = write_fully(target, buffer, result)) < 0) break;
  return result;
}

static void read_file(const char *path, char **) {
  or_fail(copy_content(or_fail(open_file(path, O_RDONLY), "file"), OUTPUT), "file");
}

// The input has pieces that each begin with their length, and ends with an empty one. So a file that is complete
// differs from one whose stream has broken. Returns 0, or a negative error.
static long receive_content(int file) {
  for (;;) {
    uint32_t left;
    if (read_fully(INPUT, &left, sizeof left) != sizeof left) return -EPIPE;
    if (left == 0) return 0;
    while (left > 0) {
      // Files in /proc and /sys need their value in one write.
      long length = read_fully(INPUT, buffer, MINIMUM(left, sizeof buffer));
      long result = length > 0 ? write_fully(file, buffer, length) : -EPIPE;
      if (result < 0) return result;
      left -= length;
    }
  }
}

// An unused name in the directory of the path. From now on, only the end of the input stops the process, which then
// removes the file.
static void choose_temporary(char temporary[static PATH_MAX], const char *path) {
  uint64_t terminate = 1 << (SIGTERM - 1), random = sys(getpid);
  sys(rt_sigprocmask, SIG_BLOCK, &terminate, NULL, sizeof terminate);
  sys(getrandom, &random, sizeof random, GRND_NONBLOCK);
  char directory[PATH_MAX];
  size_t length = length_of(JOIN(directory, path));
  if (length == 0) fail(*path == 0 ? -ENOENT : -ENAMETOOLONG, "file");
  while (length > 0 && directory[length - 1] != '/') length--;
  directory[length] = 0;
  join(temporary, PATH_MAX, WORDS(directory, ".blixard-", decimal(random).text));
}

static void replace_unless_failed(long result, const char *temporary, const char *path) {
  if (result >= 0) result = sys(rename, temporary, path);
  if (result < 0) sys(unlink, temporary);
  or_fail(result, "file");
}

// Negative values are not set.
struct facts {
  long mode, modified_ms;
};

// Returns 0, or a negative error.
static long finish_file(int file, struct facts facts) {
  long result = facts.mode < 0 ? 0 : sys(fchmod, file, facts.mode);
  struct timespec times[] = {{0, UTIME_OMIT}, {facts.modified_ms / 1000, facts.modified_ms % 1000 * 1000000}};
  // Only the owner may set the time, although others may write.
  if (facts.modified_ms >= 0) sys(utimensat, file, NULL, times, 0);
  // Some file systems report a failed write only when a descriptor is closed.
  if (result == 0) result = sys(dup, file);
  return result < 0 ? result : sys(close, result);
}

static bool is_name_of(const char *path, const struct stat *file) {
  struct stat named;
  return sys(lstat, path, &named) == 0 && named.st_dev == file->st_dev && named.st_ino == file->st_ino;
}

// The kernel follows the links, so that fs.protected_symlinks applies. Without /proc, the path stays as it is.
static const char *follow_links(const char *path, const struct stat *file) {
  static char real[PATH_MAX];
  char descriptor[64];
  sys(readlink, JOIN(descriptor, "/proc/self/fd/", decimal(open_file(path, O_PATH)).text), real, sizeof real - 1);
  return is_name_of(real, file) ? real : path;
}

static void copy_in_place(int source, const char *path, struct facts facts) {
  int file = or_fail(open_file(path, O_WRONLY), "file");
  long size = sys(lseek, source, 0, SEEK_CUR);
  // A full disk must show before the old content is touched.
  long room = sys(fallocate, file, FALLOC_FL_KEEP_SIZE, 0, size);
  if (room == -ENOSPC || room == -EDQUOT) fail(room, "file");
  sys(lseek, source, 0, SEEK_SET);
  or_fail(copy_content(source, file), "file");
  or_fail(sys(ftruncate, file, size), "file");
  or_fail(finish_file(file, facts), "file");
}

// Memory is the last choice, because a large file could take all of it.
static int open_nameless(void) {
  for (const char *const *directory = WORDS("/var/tmp", "/tmp", "/dev/shm"); *directory != NULL; directory++) {
    int file = sys(open, *directory, O_TMPFILE | O_RDWR | O_CLOEXEC, 0600);
    if (file >= 0) return file;
  }
  return sys(memfd_create, "content", 0);
}

// The result is that of cp. But the content arrives beside the file first, so that a broken stream does not damage it.
static void overwrite_file(const char *path, const struct stat *old, struct facts facts) {
  or_fail(sys(access, path, W_OK), "file");
  char temporary[PATH_MAX];
  choose_temporary(temporary, path);
  int file = open_file(temporary, O_RDWR | O_CREAT | O_EXCL);
  if (file == -ENOSPC || file == -EDQUOT) fail(file, "file");
  if (file < 0) {
    // The directory takes no new files, as in /proc.
    file = or_fail(open_nameless(), "file");
    or_fail(receive_content(file), "file");
    return copy_in_place(file, path, facts);
  }
  long result = receive_content(file);
  // A rename is atomic, but it would lose other names, extended attributes such as ACLs, and an owner that only root
  // can set. It fails for a mount point.
  bool can_replace = result == 0 && is_name_of(path, old) && old->st_nlink == 1 && sys(listxattr, path, NULL, 0) <= 0 &&
                     sys(fchown, file, old->st_uid, old->st_gid) == 0;
  long mode = facts.mode < 0 ? old->st_mode & PERMISSIONS : facts.mode;
  if (can_replace) result = finish_file(file, (struct facts){mode, facts.modified_ms});
  if (can_replace && result == 0 && sys(rename, temporary, path) == 0) return;
  sys(unlink, temporary);
  or_fail(result, "file");
  copy_in_place(file, path, facts);
}

static void create_file(const char *path, struct facts facts) {
  struct stat link;
  // GNU cp refuses this too: the link's owner could have a file created anywhere.
  if (sys(lstat, path, &link) == 0 && S_ISLNK(link.st_mode)) fail(-ENOENT, "link");
  char temporary[PATH_MAX];
  choose_temporary(temporary, path);
  int file = or_fail(open_file(temporary, O_WRONLY | O_CREAT | O_EXCL), "file");
  long result = receive_content(file);
  replace_unless_failed(result < 0 ? result : finish_file(file, facts), temporary, path);
}

static void write_file(const char *path, char **arguments) {
  long mode = *arguments[0] == 0 ? -1 : parse_mode(arguments[0]), modified_ms = -1;
  const char *time = arguments[1];
  if (time != NULL && *time != 0 && !parse_number(time, LONG_MAX, &modified_ms)) fail(-EINVAL, "request");
  bool keeps_mode = time != NULL && arguments[2] != NULL;
  struct stat old;
  long result = sys(stat, path, &old);
  if (result == -ENOENT) return create_file(path, (struct facts){mode < 0 ? 0644 : mode, modified_ms});
  or_fail(result, "file");
  if (S_ISREG(old.st_mode))
    return overwrite_file(follow_links(path, &old), &old, (struct facts){keeps_mode ? -1 : mode, modified_ms});
  // Devices and pipes must stay what they are. A directory fails here.
  or_fail(receive_content(or_fail(open_file(path, O_WRONLY), "file")), "file");
}

static void make_link(const char *path, char **arguments) {
  char temporary[PATH_MAX];
  choose_temporary(temporary, path);
  or_fail(sys(symlink, arguments[0], temporary), "file");
  replace_unless_failed(0, temporary, path);
}

static void make_directory(const char *path, char **arguments) {
  long mode = parse_mode(arguments[0]);
  char partial[PATH_MAX];
  size_t length = length_of(JOIN(partial, path));
  while (length > 1 && partial[length - 1] == '/') partial[--length] = 0;
  for (size_t at = 1; at < length; at++) {
    if (partial[at] != '/') continue;
    partial[at] = 0;
    long result = sys(mkdir, partial, 0755);
    if (result != -EEXIST) or_fail(result, "file");
    partial[at] = '/';
  }
  long result = sys(mkdir, path, mode);
  // The umask has removed bits.
  if (result == 0) result = sys(chmod, path, mode);
  or_fail(result == -EEXIST ? open_file(path, O_PATH | O_DIRECTORY) : result, "file");
}

// Writes NAME MODE SIZE MODIFIED_MS TARGET, each with a zero byte. Returns 0, or a negative error.
static long describe(int directory, const char *path, const char *name) {
  struct stat file;
  char target[PATH_MAX];
  long result = sys(newfstatat, directory, path, &file, AT_SYMLINK_NOFOLLOW);
  if (result == 0 && S_ISLNK(file.st_mode)) result = sys(readlinkat, directory, path, target, sizeof target - 1);
  if (result < 0) return result;
  target[result] = 0;
  uint64_t modified_ms = file.st_mtim.tv_sec < 0 ? 0 : file.st_mtim.tv_sec * 1000UL + file.st_mtim.tv_nsec / 1000000;
  size_t length = pack(buffer, sizeof buffer, WORDS(name, decimal(file.st_mode).text, decimal(file.st_size).text,
                                                    decimal(modified_ms).text, target));
  return write_fully(OUTPUT, buffer, length);
}

static void describe_file(const char *path, char **) {
  or_fail(describe(AT_FDCWD, path, "file"), "file");
}

static void list_directory(const char *path, char **) {
  struct directory directory;
  open_directory(&directory, path);
  or_fail(directory.file, "file");
  for (const char *name; (name = next_name(&directory)) != NULL;) {
    long result = describe(directory.file, name, name);
    // It may have been removed meanwhile.
    if (result >= 0 || result == -ENOENT) continue;
    // The mode 0 says that only its name is known, as with a broken mount. If the output has failed, this fails too.
    or_fail(write_fully(OUTPUT, buffer, pack(buffer, sizeof buffer, WORDS(name, "0", "0", "0", ""))), "file");
  }
  or_fail(directory.end, "file");
}

static const struct {
  const char *name;
  void (*perform)(const char *path, char **arguments);
} operations[] = {
    {"read", read_file},      {"write", write_file},     {"stat", describe_file},
    {"list", list_directory}, {"mkdir", make_directory}, {"link", make_link},
};

// file OPERATION USER PATH ARGUMENT [MODIFIED_MS [keep-mode]] → WAIT_STATUS
// The argument is a mode, the target of a link, or empty. Only `write` takes the rest. Its time may be empty.
void serve_file(uint32_t stream, char **words) {
  size_t index = 0;
  while (index < COUNT_OF(operations) && !equal(words[0], operations[index].name)) index++;
  if (index == COUNT_OF(operations)) return send_error(stream, -ENOSYS, "request");
  struct launch launch = {.kind = WORKER, .is_in_program = true, .has_wide_input = equal(words[0], "write")};
  if (!fork_for_stream(stream, &launch)) return;
  enter_guest(words[1], "", false);
  operations[index].perform(words[2], words + 3);
  exit_with(0);
}
