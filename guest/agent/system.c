#include "system.h"

#include <dirent.h>
#include <signal.h>
#include <sys/mman.h>
#include <time.h>

long system_call(long number, long a, long b, long c, long d, long e, long f) {
  register long r10 __asm__("r10") = d;
  register long r8 __asm__("r8") = e;
  register long r9 __asm__("r9") = f;
  long result;
  __asm__ volatile("syscall"
                   : "=a"(result)
                   : "a"(number), "D"(a), "S"(b), "d"(c), "r"(r10), "r"(r8), "r"(r9)
                   : "rcx", "r11", "memory");
  return result;
}

void exit_with(int code) {
  for (;;) sys(exit_group, code);
}

void reset_signals(void) {
  static const long default_action[4];
  for (int signal = 1; signal < NSIG; signal++) sys(rt_sigaction, signal, default_action, NULL, sizeof(uint64_t));
}

void block_signals(uint64_t signals) {
  sys(rt_sigprocmask, SIG_SETMASK, &signals, NULL, sizeof signals);
}

void sleep_ms(long milliseconds) {
  struct timespec time = {milliseconds / 1000, milliseconds % 1000 * 1000000};
  sys(nanosleep, &time);
}

long now_ms(int clock) {
  struct timespec time;
  sys(clock_gettime, clock, &time);
  return time.tv_sec * 1000 + time.tv_nsec / 1000000;
}

long uptime_ms(void) {
  return now_ms(CLOCK_MONOTONIC);
}

void await_signals(uint64_t signals, long limit_ms) {
  struct timespec limit = {limit_ms / 1000, limit_ms % 1000 * 1000000};
  sys(rt_sigtimedwait, &signals, NULL, &limit, sizeof signals);
}

long set_clock(long unix_ms) {
  struct timespec time = {unix_ms / 1000, unix_ms % 1000 * 1000000};
  return sys(clock_settime, CLOCK_REALTIME, &time);
}

void *allocate(size_t size) {
  long address = sys(mmap, NULL, size, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);
  return address < 0 ? NULL : (void *)address;
}

// --- Memory and text

void (copy)(void *target, const void *source, size_t size) {
  typedef uint64_t __attribute__((may_alias, aligned(1))) word;
  char *to = target;
  const char *from = source;
  for (; size >= sizeof(word); size -= sizeof(word), to += sizeof(word), from += sizeof(word))
    *(word *)to = *(const word *)from;
  while (size-- > 0) *to++ = *from++;
}

size_t length_of(const char *text) {
  size_t length = 0;
  while (text[length] != 0) length++;
  return length;
}

bool equal(const char *a, const char *b) {
  const char *rest = after(a, b);
  return rest != NULL && *rest == 0;
}

char *after(const char *text, const char *prefix) {
  while (*prefix != 0)
    if (*text++ != *prefix++) return NULL;
  return (char *)text;
}

char *split(char **rest, char separator) {
  char *part = *rest, *end = part;
  if (part == NULL) return "";
  while (*end != 0 && *end != separator) end++;
  *rest = *end == 0 ? NULL : end + 1;
  if (*end != 0) *end = 0;
  return part;
}

bool parse_number(const char *text, long maximum, long *number) {
  size_t length = length_of(text);
  if (length == 0 || length > 18) return false;
  long value = 0;
  for (; *text != 0; text++) {
    if (*text < '0' || *text > '9') return false;
    value = value * 10 + (*text - '0');
  }
  if (value > maximum) return false;
  *number = value;
  return true;
}

int hex_digit(char character) {
  if (character >= '0' && character <= '9') return character - '0';
  return character >= 'a' && character <= 'f' ? character - 'a' + 10 : -1;
}

uint64_t find_number(const char *text, const char *key, int base) {
  const char *value = after(text, key);
  for (; value == NULL && *text != 0; text++)
    if (*text == '\n') value = after(text + 1, key);
  if (value == NULL) return 0;
  while (*value == ' ' || *value == '\t') value++;
  uint64_t number = 0;
  // The kernel writes ports with capital letters.
  for (int digit; (digit = hex_digit(*value >= 'A' ? *value | ('a' - 'A') : *value)) >= 0 && digit < base; value++)
    number = number * base + digit;
  return number;
}

struct digits decimal(uint64_t number) {
  struct digits digits = {0};
  size_t length = 1;
  for (uint64_t rest = number; rest >= 10; rest /= 10) length++;
  for (; length > 0; number /= 10) digits.text[--length] = '0' + number % 10;
  return digits;
}

char *join(char *target, size_t size, const char *const *parts) {
  size_t length = 0;
  for (; *parts != NULL; parts++) {
    size_t more = length_of(*parts);
    if (more >= size - length) {
      length = 0;
      break;
    }
    copy(target + length, *parts, more);
    length += more;
  }
  target[length] = 0;
  return target;
}

size_t (pack)(char *target, size_t size, const char *const *words) {
  size_t length = 0;
  for (; *words != NULL; words++) {
    size_t more = length_of(*words) + 1;
    if (more > size - length) return 0;
    copy(target + length, *words, more);
    length += more;
  }
  return length;
}

// --- Files

int open_file(const char *path, int flags) {
  return sys(open, path, flags | O_CLOEXEC | O_NOCTTY, 0600);
}

void close_file(int *file) {
  if (*file >= 0) sys(close, *file);
  *file = -1;
}

long (read_fully)(int file, void *target, size_t size) {
  size_t length = 0;
  while (length < size) {
    long more = sys(read, file, (char *)target + length, size - length);
    if (more < 0) return more;
    if (more == 0) break;
    length += more;
  }
  return length;
}

long write_fully(int file, const void *source, size_t size) {
  for (size_t length = 0; length < size;) {
    long more = sys(write, file, (const char *)source + length, size - length);
    if (more <= 0) return more < 0 ? more : -EIO;
    length += more;
  }
  return 0;
}

void complain(const char *const *parts) {
  for (; *parts != NULL; parts++) write_fully(2, *parts, length_of(*parts));
}

size_t (read_text)(const char *path, char *target, size_t size) {
  int file = open_file(path, O_RDONLY);
  long length = file < 0 ? 0 : read_fully(file, target, size - 1);
  close_file(&file);
  if (length < 0) length = 0;
  target[length] = 0;
  return length;
}

char *(read_line)(const char *path, char *target, size_t size) {
  read_text(path, target, size);
  return split(&target, '\n');
}

bool write_text(const char *path, const char *text) {
  int file = open_file(path, O_WRONLY);
  bool is_written = file >= 0 && write_fully(file, text, length_of(text)) == 0;
  close_file(&file);
  return is_written;
}

bool create_text(const char *path, const char *text) {
  int file = sys(open, path, O_WRONLY | O_CREAT | O_TRUNC, 0644);
  close_file(&file);
  return write_text(path, text);
}

void open_directory(struct directory *directory, const char *path) {
  directory->file = open_file(path, O_RDONLY | O_DIRECTORY);
  directory->at = directory->end = 0;
}

const char *next_name(struct directory *directory) {
  for (;;) {
    if (directory->at >= directory->end) {
      directory->at = 0;
      directory->end = sys(getdents64, directory->file, directory->entries, sizeof directory->entries);
      if (directory->end <= 0) return NULL;
    }
    const struct dirent64 *entry = (const void *)(directory->entries + directory->at);
    directory->at += entry->d_reclen;
    if (!equal(entry->d_name, ".") && !equal(entry->d_name, "..")) return entry->d_name;
  }
}
