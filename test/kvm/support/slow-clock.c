// Makes the monotonic clock of a process run FACTOR times slower; load it with LD_PRELOAD.
//
// The clocks and timers of an emulated machine follow QEMU's monotonic clock. With this library, the machine seems
// FACTOR times as fast to its own programs, so their real time limits can stay as they are.
#define _GNU_SOURCE
#include <dlfcn.h>
#include <poll.h>
#include <pthread.h>
#include <signal.h>
#include <time.h>

#define NEXT(name) ({ static typeof(name) *next; next ?: (next = dlsym(RTLD_NEXT, #name)); })

static const long long NS_PER_S = 1000000000;

static struct timespec scale(const struct timespec *time, long long times, long long per) {
  long long ns = (time->tv_sec * NS_PER_S + time->tv_nsec) * times / per;
  return (struct timespec){.tv_sec = ns / NS_PER_S, .tv_nsec = ns % NS_PER_S};
}

int clock_gettime(clockid_t clock, struct timespec *time) {
  int result = NEXT(clock_gettime)(clock, time);
  if (result == 0 && (clock == CLOCK_MONOTONIC || clock == CLOCK_MONOTONIC_COARSE)) *time = scale(time, 1, FACTOR);
  return result;
}

int ppoll(struct pollfd *files, nfds_t count, const struct timespec *timeout, const sigset_t *signals) {
  if (timeout == NULL) return NEXT(ppoll)(files, count, NULL, signals);
  struct timespec longer = scale(timeout, FACTOR, 1);
  return NEXT(ppoll)(files, count, &longer, signals);
}

// Programs that were built with _FORTIFY_SOURCE call this one.
int __ppoll_chk(struct pollfd *files, nfds_t count, const struct timespec *timeout, const sigset_t *signals, size_t _) {
  return ppoll(files, count, timeout, signals);
}

int pthread_cond_timedwait(pthread_cond_t *condition, pthread_mutex_t *mutex, const struct timespec *deadline) {
  // A condition does not tell which clock it uses. No machine has been up since before 2001.
  int is_monotonic = deadline->tv_sec < 1000000000;
  struct timespec real = is_monotonic ? scale(deadline, FACTOR, 1) : *deadline;
  return NEXT(pthread_cond_timedwait)(condition, mutex, &real);
}
