// Reads and writes files for the node, with the root, the user and the directory of a command. The guest needs no tools.

#include "agent.h"

#include <signal.h>
#include <sys/random.h>
#include <sys/stat.h>

enum { INPUT, OUTPUT, PERMISSIONS = 07777 };

static char buffer[64 * 1024];

static long parse_mode(const char *text) {
  long mode;
  if (!parse_number(text, PERMISSIONS, &mode)) fail(-EINVAL, "request");
  return mode;
}

static void read_file(const char *path, char **) {
  int file = or_fail(open_file(path, O_RDONLY), "file");
  for (long length; (length = or_fail(sys(read, file, buffer, sizeof buffer), "file")) > 0;)
    or_fail(write_fully(OUTPUT, buffer, length), "output");
}

// The input has pieces that each begin with their length, and ends with an empty one. So a file that is complete
// differs from one whose stream has broken. Returns 0, or a negative error.
static long receive_content(int file) {
  for (;;) {
    uint32_t left;
    if (read_fully(INPUT, &left, sizeof left) != sizeof left) return -EPIPE;
    if (left == 0) return 0;
    while (left > 0) {
      long length = sys(read, INPUT, buffer, MINIMUM(left, sizeof buffer));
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

static void write_file(const char *path, char **arguments) {
  const char *mode_text = arguments[0];
  long modified_ms = -1;
  if (arguments[1] != NULL && !parse_number(arguments[1], LONG_MAX, &modified_ms)) fail(-EINVAL, "request");
  struct stat old;
  bool exists = sys(stat, path, &old) == 0;
  long mode = *mode_text != 0 ? parse_mode(mode_text) : exists ? old.st_mode & PERMISSIONS : 0644;
  // Devices and pipes must stay what they are. A directory fails here.
  if (exists && !S_ISREG(old.st_mode)) {
    or_fail(receive_content(or_fail(open_file(path, O_WRONLY), "file")), "file");
    return;
  }
  char temporary[PATH_MAX];
  choose_temporary(temporary, path);
  int file = or_fail(open_file(temporary, O_WRONLY | O_CREAT | O_EXCL), "file");
  long result = receive_content(file);
  // Only root may keep the owner.
  if (exists) sys(fchown, file, old.st_uid, old.st_gid);
  if (result == 0) result = sys(fchmod, file, mode);
  struct timespec times[] = {{0, UTIME_OMIT}, {modified_ms / 1000, modified_ms % 1000 * 1000000}};
  if (result == 0 && modified_ms >= 0) result = sys(utimensat, file, NULL, times, 0);
  if (result == 0) result = sys(close, file);
  replace_unless_failed(result, temporary, path);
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
    if (result != -ENOENT) or_fail(result, "file");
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

// file OPERATION USER PATH ARGUMENT [MODIFIED_MS] → WAIT_STATUS
// The argument is a mode, the target of a link, or empty. Only `write` takes the time.
void serve_file(uint32_t stream, char **words) {
  size_t index = 0;
  while (index < COUNT_OF(operations) && !equal(words[0], operations[index].name)) index++;
  if (index == COUNT_OF(operations)) return send_error(stream, -ENOSYS, "request");
  if (!fork_for_stream(stream, &(struct launch){.kind = WORKER, .has_wide_input = equal(words[0], "write")})) return;
  enter_guest(words[1], "", false);
  operations[index].perform(words[2], words + 3);
  exit_with(0);
}
