// Carries the output of a program from its pipe to the guest's log. The programs of a guest share that log, so with
// several of them, each line is written in one piece, after the name of its program.

#include "agent.h"

enum {
  // The driver sends this much in one piece.
  LARGEST_WRITE = 32 * 1024,
  LONGEST_LINE = 16 * 1024,
  // A line that does not end, such as a prompt, waits this long for its rest.
  LINE_PATIENCE_MS = 1000,
};

static char input[LARGEST_WRITE], output[LARGEST_WRITE];
static size_t output_length;

// The program must go on even if the log fails.
static void flush(void) {
  write_fully(1, output, output_length);
  output_length = 0;
}

static void add_line(const char *prefix, size_t prefix_length, const char *line, size_t length) {
  if (output_length + prefix_length + length >= sizeof output) flush();
  copy(output + output_length, prefix, prefix_length);
  copy(output + output_length + prefix_length, line, length);
  output_length += prefix_length + length;
  output[output_length++] = '\n';
}

static void relay_lines(const char *prefix) {
  size_t prefix_length = length_of(prefix), length = 0;
  for (bool has_ended = false; !has_ended;) {
    bool is_silent = length > 0 && sys(poll, &((struct pollfd){0, POLLIN, 0}), 1, LINE_PATIENCE_MS) == 0;
    long more = is_silent ? 0 : sys(read, 0, input + length, sizeof input - length);
    has_ended = !is_silent && more <= 0;
    if (more > 0) length += more;
    size_t start = 0;
    for (size_t at = 0; at < length; at++) {
      if (input[at] != '\n' && at - start < LONGEST_LINE) continue;
      add_line(prefix, prefix_length, input + start, at - start);
      start = at + (input[at] == '\n');
    }
    if (more <= 0 && start < length) {
      add_line(prefix, prefix_length, input + start, length - start);
      start = length;
    }
    copy(input, input + start, length -= start);
    flush();
  }
}

void relay_output(const char *name) {
  // A later plan may add a second program.
  while (sys(poll, &((struct pollfd){0, POLLIN, 0}), 1, -1), !guest->names_programs) {
    long length = sys(read, 0, input, sizeof input);
    if (length <= 0) return;
    write_fully(1, input, length);
  }
  // src/model/log/log-entries.ts reads this.
  char prefix[64];
  relay_lines(JOIN(prefix, "\034", name, " | "));
}
