// Reads a list of steps, and carries them out.

#include "steps.h"

#include <unistd.h>

enum { MAXIMUM_STEP_WORDS = 256 * 1024 };

char root[PATH_MAX], target[PATH_MAX];
static char **present;
static long skipped;

void refuse(const char *const *parts) {
  complain(parts);
  complain(WORDS("\n"));
  exit_with(1);
}

long must(long result) {
  if (result >= 0) return result;
  const char *reason = result == -ENOSPC ? "the disk is full" : result == -ELOOP ? "too many links" : "error ";
  refuse(WORDS(present[0], " fails for ", present[1], ": ", reason, equal(reason, "error ") ? decimal(-result).text : ""));
}

long octal_or(const char *text, long otherwise) {
  long number = 0;
  for (const char *digit = text; *digit != 0; digit++) number = number * 8 + hex_digit(*digit);
  return *text == 0 ? otherwise : number;
}

const char *run_tool(const char *const *words) {
  static char output[2 * PATH_MAX];
  int errors = must(sys(memfd_create, "errors", 0)), status;
  long child = must(sys(fork));
  if (child == 0 && sys(dup2, errors, 2) == 2) exit_with(sys(execve, "/bin/busybox", words, WORDS("PATH=/bin")));
  must(sys(wait4, child, &status, 0));
  output[must(sys(pread64, errors, output, sizeof output - 1, 0))] = 0;
  close_file(&errors);
  char *lines = output, *reason = split(&lines, '\n');
  for (char *at = reason; *at != 0; at++) reason = after(at, ": ") ?: reason;
  return status == 0 ? NULL : reason;
}

void run_or_refuse(const char *const *words) {
  const char *reason = run_tool(words);
  if (reason != NULL) refuse(WORDS(reason));
}

static void use_root(char **words) {
  JOIN(root, words[0]);
}

static void use_tool(char **words) {
  run_or_refuse((const char *const *)words);
}

static void unpack(char **words) {
  long offset = 0;
  parse_number(words[2], LONG_MAX, &offset);
  must(sys(dup2, must(open_file(words[1], O_RDONLY)), 0));
  must(sys(lseek, 0, offset, SEEK_SET));
  run_or_refuse(WORDS("tar", equal(words[3], "now") ? "-xm" : "-x", "--numeric-owner", "-C", target));
}

static void make_folder(char **words) {
  if (exists(target)) return;
  make_path(target, S_IFDIR);
  if (words[1] != NULL) must(sys(chmod, target, octal_or(words[1], 0)));
}

static void make_link(char **words) {
  sys(unlink, words[0]);
  must(words[2] == NULL ? sys(symlink, words[1], words[0]) : sys(link, words[1], words[0]));
}

static void write_file(char **words) {
  size_t length = 0;
  if (equal(present[0], "write-words"))
    for (char **word = words + 1; *word != NULL; word++) length += length_of(*word) + 1;
  else
    for (char *hex = words[1]; *hex != 0; hex += 2) words[1][length++] = hex_digit(hex[0]) * 16 + hex_digit(hex[1]);
  int file = must(open_file(words[0], O_WRONLY | O_CREAT | O_TRUNC));
  must(write_fully(file, words[1], length));
  close_file(&file);
}

static void skip_if_done(char **words) {
  if (equal(present[0], "unless-mounted") ? !is_mount(target) : !exists(target)) return;
  if (words[1] == NULL || !parse_number(words[1], INT_MAX, &skipped)) exit_with(0);
}

static void prune(char **words) {
  struct directory folder;
  open_directory(&folder, target);
  for (const char *name; (name = next_name(&folder)) != NULL;) {
    char path[PATH_MAX], **kept = words + 2;
    while (*kept != NULL && !equal(*kept, name)) kept++;
    if (*kept != NULL || (*words[1] != 0 && exists(JOIN(path, words[1], name)))) continue;
    if (is_mount(JOIN(path, target, "/", name))) remove_mount(path);
    else remove_tree(path);
  }
  close_file(&folder.file);
}

static step perform;

static void try_step(char **words) {
  long child = must(sys(fork));
  if (child == 0) perform(words), exit_with(0);
  sys(wait4, child, NULL, 0);
}

static const struct verb {
  const char *name;
  step *perform;
} verbs[] = {
    {"use-root", use_root},         {"try", try_step},                {"tool", use_tool},
    {"unpack", unpack},             {"make-folder", make_folder},     {"link", make_link},
    {"write-words", write_file},    {"write-bytes", write_file},      {"prune", prune},
    {"unless-exists", skip_if_done}, {"unless-mounted", skip_if_done}, {"mount-root", mount_root},
    {"mount-new", mount_new},       {"mount-bind", mount_bind},       {"fill-from-image", fill_from_image},
    {"share-file", share_file},     {"add-account", add_account},     {"mount-files", mount_files},
    {"mount-secret", mount_secret}, {"grow-disk", grow_disk},         {"mount-volume", mount_volume},
    {"keep-folder", keep_folder},   {"carry-folder", carry_folder},   {"forbid-hiding", forbid_hiding},
    {"write-names", write_names},   {"serve-names", serve_names},     {"remove-placeholders", remove_placeholders},
};

static void perform(char **words) {
  present = words;
  follow(root, words[1], target, "");
  for (const struct verb *verb = verbs; verb < verbs + COUNT_OF(verbs); verb++)
    if (equal(verb->name, *words)) return verb->perform(words + 1);
  refuse(WORDS("the guest does not know the step ", *words, ". Restart the VM"));
}

static bool is_ordered(char **words) {
  return words != NULL && equal(words[0], "in-order");
}

// Whether the path of this step leads through the mount of another one, which would then hide it.
static bool must_wait(char **words, char ***others) {
  for (; is_ordered(*others); others++) {
    RESOLVE(other, root, (*others)[2]);
    if (follow(root, words[2], target, other) && !equal(target, other)) return true;
  }
  return false;
}

// The node sorts mounts by their paths. Only the guest knows the links that change that order.
static void choose_outermost(char ***steps) {
  char ***next = steps;
  while (is_ordered(next[1]) && must_wait(*next, steps)) next++;
  char **chosen = *next;
  for (; next > steps; next--) *next = next[-1];
  *steps = chosen + 1;
}

void perform_steps(char *text, size_t length) {
  char **words = allocate(MAXIMUM_STEP_WORDS * sizeof *words), ***steps = allocate(MAXIMUM_STEP_WORDS * sizeof *steps);
  long used = 0, count = 0, left = 0;
  // A NULL ends the words of each step.
  for (char *end = text + length; text < end && used + 2 < MAXIMUM_STEP_WORDS; text += length_of(text) + 1) {
    if (left-- > 0) words[used++] = text;
    else if (parse_number(text, MAXIMUM_STEP_WORDS, &left) && left > 1) steps[count++] = words + ++used;
    else break;
  }
  if (left != 0) refuse(WORDS("the list of steps is damaged"));
  sys(umask, 022);
  for (; *steps != NULL; steps++) {
    if (is_ordered(present = *steps)) choose_outermost(steps);
    if (skipped == 0) perform(*steps);
    else skipped--;
  }
}
