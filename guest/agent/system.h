// What the agent needs of a C library. It links none, so it is small and runs in every x86-64 Linux.
#pragma once

#define _GNU_SOURCE
#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <sys/syscall.h>

#define COUNT_OF(array) (sizeof(array) / sizeof *(array))
#define MINIMUM(a, b) ((a) < (b) ? (a) : (b))
#define SIGNAL_BIT(signal) (1UL << ((signal) - 1))

// sys(open, path, flags) makes a system call. It returns the result, or the negative error number.
#define sys(name, ...) WITH_SIX_ARGUMENTS(SYS_##name, ##__VA_ARGS__, 0, 0, 0, 0, 0, 0)
#define WITH_SIX_ARGUMENTS(number, a, b, c, d, e, f, ...) \
  system_call(number, (long)(a), (long)(b), (long)(c), (long)(d), (long)(e), (long)(f))
long system_call(long number, long a, long b, long c, long d, long e, long f);

_Noreturn void exit_with(int code);
// Programs inherit which signals are ignored.
void reset_signals(void);
// Blocks exactly these.
void block_signals(uint64_t signals);
void sleep_ms(long milliseconds);
// Returns when one of these blocked signals has arrived, or after this time.
void await_signals(uint64_t signals, long limit_ms);
long now_ms(int clock);
// It does not jump when the wall clock is set, and it is never 0.
long uptime_ms(void);
// Sets the wall clock. Returns 0, or a negative error.
long set_clock(long unix_ms);
// Zeroed memory, which costs nothing until it is used. NULL: there is none.
void *allocate(size_t size);

// --- Memory and text

// The target may overlap the source if it begins before it.
void copy(void *target, const void *source, size_t size);
size_t length_of(const char *text);
bool equal(const char *a, const char *b);
// The rest of the text. NULL: it does not begin with the prefix.
char *after(const char *text, const char *prefix);
// Cuts the next part off `*rest`, which becomes NULL after the last one. Then all further parts are empty.
char *split(char **rest, char separator);
// Accepts only 1 to 18 decimal digits, and at most `maximum`.
bool parse_number(const char *text, long maximum, long *number);
// -1: it is not a lower-case hexadecimal digit.
int hex_digit(char character);
// The number in the line that begins with the key, as in /proc/meminfo. 0: there is none.
uint64_t find_number(const char *text, const char *key, int base);

struct digits {
  char text[21];
};
struct digits decimal(uint64_t number);

// A list of texts that ends with NULL.
#define WORDS(...) ((const char *const[]){__VA_ARGS__, NULL})
// JOIN(array, "a", "b") returns the array. It is empty if the texts do not fit, so that a wrong path is never used.
#define JOIN(array, ...) join(array, sizeof(array), WORDS(__VA_ARGS__))
char *join(char *target, size_t size, const char *const *parts);
// Writes the words with a zero byte after each. Returns the number of bytes; 0 if they do not fit.
size_t pack(char *target, size_t size, const char *const *words);

// --- Files. Descriptors are closed when a program is executed.

int open_file(const char *path, int flags);
// Sets the descriptor to -1. Does nothing if it is negative.
void close_file(int *file);
// Reads until it has `size` bytes or the file ends. Returns their number, or a negative error.
long read_fully(int file, void *target, size_t size);
// Returns 0, or a negative error.
long write_fully(int file, const void *source, size_t size);
// Writes the texts to the standard error.
void complain(const char *const *parts);
// Writes them as a line in one piece, so that other writers cannot cut it.
#define say(...) complain(WORDS(join((char[2048]){}, 2048, WORDS(__VA_ARGS__, "\n"))))
// Reads the beginning of a file as text. Returns its length; 0 if the file cannot be read.
size_t read_text(const char *path, char *target, size_t size);
// The first line of a file, without its line break.
char *read_line(const char *path, char *target, size_t size);
// The file must exist.
bool write_text(const char *path, const char *text);
// Every user may read the new file.
bool create_text(const char *path, const char *text);

struct directory {
  // Negative after an error.
  int file;
  long at, end;
  _Alignas(8) char entries[2048];
};
void open_directory(struct directory *directory, const char *path);
// Skips "." and "..". NULL: there are no more, or `end` is a negative error.
const char *next_name(struct directory *directory);

// --- Does what _FORTIFY_SOURCE does for a C library: the agent ends if a target of known size is too small.
// The definitions have their names in parentheses, so that these macros do not apply to them.

static inline size_t require_room(size_t room, size_t size) {
  if (size > room) __builtin_trap();
  return size;
}
#define FITTING(target, size) require_room(__builtin_dynamic_object_size(target, 0), size)
#define copy(target, source, size) copy(target, source, FITTING(target, size))
#define pack(target, size, ...) pack(target, FITTING(target, size), __VA_ARGS__)
#define read_fully(file, target, size) read_fully(file, target, FITTING(target, size))
#define read_text(path, target, size) read_text(path, target, FITTING(target, size))
#define read_line(path, target, size) read_line(path, target, FITTING(target, size))
