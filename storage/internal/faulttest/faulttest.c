#define _GNU_SOURCE
#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <pthread.h>
#include <stdarg.h>
#include <stdatomic.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

enum { NONE, OPEN, READ, PREFETCH, FLIP };

static atomic_int armed;  // the kind
// mu guards the rest of the fault.
static pthread_mutex_t mu = PTHREAD_MUTEX_INITIALIZER;
static char directory[PATH_MAX];
static int to_spare, is_lasting, hits;

void fault_arm(const char* dir, int kind, int spared, int lasting) {
  pthread_mutex_lock(&mu);
  snprintf(directory, sizeof directory, "%s", dir);
  to_spare = spared;
  is_lasting = lasting;
  hits = 0;
  armed = kind;
  pthread_mutex_unlock(&mu);
}

int fault_disarm(void) {
  pthread_mutex_lock(&mu);
  armed = NONE;
  int result = hits;
  pthread_mutex_unlock(&mu);
  return result;
}

// strikes counts a call on a file, and reports whether it goes wrong.
static int strikes(int kind, const char* path) {
  const char* suffix = strrchr(path, '.');
  if (suffix == NULL || (strcmp(suffix, ".sst") && strcmp(suffix, ".blob"))) {
    return 0;
  }
  int wrong = 0;
  pthread_mutex_lock(&mu);
  if (armed == kind && strncmp(path, directory, strlen(directory)) == 0) {
    to_spare--;
    wrong = to_spare < 0 && (is_lasting || hits == 0);
    hits += wrong;
  }
  pthread_mutex_unlock(&mu);
  return wrong;
}

static int strikes_descriptor(int kind, int fd) {
  if (armed != kind) {
    return 0;
  }
  char link[64], path[PATH_MAX] = {0};
  snprintf(link, sizeof link, "/proc/self/fd/%d", fd);
  return readlink(link, path, sizeof path - 1) > 0 && strikes(kind, path);
}

static int fail(void) {
  errno = EIO;
  return -1;
}

int __real_open(const char* path, int flags, ...);
int __wrap_open(const char* path, int flags, ...) {
  mode_t mode = 0;
  if (flags & O_CREAT) {
    va_list rest;
    va_start(rest, flags);
    mode = va_arg(rest, mode_t);
    va_end(rest);
  }
  if ((flags & O_ACCMODE) == O_RDONLY && strikes(OPEN, path)) {
    return fail();
  }
  return __real_open(path, flags, mode);
}

ssize_t __real_pread(int fd, void* buf, size_t n, off_t offset);
ssize_t __wrap_pread(int fd, void* buf, size_t n, off_t offset) {
  if (strikes_descriptor(READ, fd)) {
    return fail();
  }
  ssize_t got = __real_pread(fd, buf, n, offset);
  if (got > 0 && strikes_descriptor(FLIP, fd)) {
    ((char*)buf)[got / 2] ^= 0x55;
  }
  return got;
}

ssize_t __real_readahead(int fd, off64_t offset, size_t n);
ssize_t __wrap_readahead(int fd, off64_t offset, size_t n) {
  if (strikes_descriptor(PREFETCH, fd)) {
    return fail();
  }
  return __real_readahead(fd, offset, n);
}
