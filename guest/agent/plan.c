// Reads the plan, which src/runtime/guest/plan-format.ts writes and describes. A process has one plan at a time.

#include "agent.h"

#include <sys/wait.h>

#define VERSION "1"

enum { MAXIMUM_PLAN_BYTES = 4 * 1024 * 1024, MAXIMUM_PLAN_WORDS = 128 * 1024, MAXIMUM_RECORDS = 1024 };

static char text[MAXIMUM_PLAN_BYTES];
static size_t length;
static char **records[MAXIMUM_RECORDS + 1];

plan_part read_plan(int file) {
  static char *words[MAXIMUM_PLAN_WORDS + 1];
  long size = read_fully(file, text, sizeof text), left = 0;
  if (size <= 0 || text[size - 1] != 0) return NULL;
  length = size;
  size_t word_count = 0, count = 0;
  for (char *word = text; word < text + length; word += length_of(word) + 1) {
    if (word_count == MAXIMUM_PLAN_WORDS || count == MAXIMUM_RECORDS) return NULL;
    // The place of a record's count ends the record before it.
    words[word_count++] = left == 0 ? NULL : word;
    if (left-- > 0) continue;
    if (!parse_number(word, MAXIMUM_PLAN_WORDS, &left) || left == 0) return NULL;
    records[count++] = words + word_count;
  }
  words[word_count] = NULL;
  records[count] = NULL;
  if (left != 0 || !equal(records[count - 1][0], "end")) return NULL;
  char **version = find_record(records, "plan");
  return version != NULL && *version != NULL && equal(*version, VERSION) ? records : NULL;
}

plan_part load_plan(void) {
  char path[PATH_MAX];
  int file = open_file(JOIN(path, settings.state, "/plan"), O_RDONLY);
  plan_part plan = read_plan(file);
  close_file(&file);
  return plan;
}

bool store_plan(void) {
  char path[PATH_MAX], temporary[PATH_MAX];
  int file = open_file(JOIN(temporary, settings.state, "/plan-", decimal(sys(getpid)).text), O_WRONLY | O_CREAT | O_TRUNC);
  bool is_written = write_fully(file, text, length) == 0;
  close_file(&file);
  return is_written && sys(rename, temporary, JOIN(path, settings.state, "/plan")) == 0;
}

plan_part next_program(plan_part part) {
  while (*++part != NULL)
    if (equal(**part, "program")) return part;
  return NULL;
}

char **find_record(plan_part part, const char *key) {
  do
    if (equal(**part, key)) return *part + 1;
  while (*++part != NULL && !equal(**part, "program"));
  return NULL;
}

long number_at(char **words, int index) {
  long number = 0;
  while (words != NULL && *words != NULL && index-- > 0) words++;
  if (words != NULL && *words != NULL) parse_number(*words, LONG_MAX, &number);
  return number;
}

bool run_steps(plan_part part, const char *key) {
  char **words = find_record(part, key), **last = words;
  if (words == NULL || *words == NULL) return true;
  while (last[1] != NULL) last++;
  int status, child = sys(fork);
  if (child != 0) return child > 0 && sys(wait4, child, &status) == child && status == 0;
  block_signals(0);
  // Otherwise, `fail` would report to whatever this process has open there, instead of the log.
  sys(close, REPORT_FILE);
  perform_steps(*words, *last + length_of(*last) + 1 - *words);
  exit_with(0);
}
