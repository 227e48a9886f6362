/* A FUSE file system with one file that answers as slowly as a 7,200 rpm disk. hard_disks.py builds and mounts it.
 *
 *   usage: hard_disk_model IMAGE FOLDER
 *   FOLDER/disk    the contents of IMAGE
 *   FOLDER/counts  seeks, flushes, bytes read, bytes written, and microseconds in which the head was busy
 *
 * The model:
 * - One head transfers 200 MB/s. Less than 1 MiB ahead of it, it waits for the gap to pass. Any other read is a seek.
 * - A seek takes 8 ms, however far it goes, because a small image stands for a full disk. Queued reads are reordered,
 *   which saves 0.6 ms for each doubling of the queue, down to 5 ms at 32 reads.
 * - When a read continues one of the last 16 streams, the disk reads 256 KiB ahead into its cache.
 * - Writes go to a cache of 32 MiB. When that is full or flushed, they are sorted, and each separate run costs 5 ms.
 */
#define _GNU_SOURCE
#define FUSE_USE_VERSION 31
#include <errno.h>
#include <fuse_lowlevel.h>
#include <math.h>
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

#define BYTES_PER_US 200
#define READ_SEEK_US 8000
#define REORDER_GAIN_US 600
#define WRITE_SEEK_US 5000
#define QUEUE_DEPTH 32
#define OVERTAKEN_US_MAX 200000
#define OVERSLEEP_US_MAX 1000
#define NEAR_BYTES (1L << 20)
#define READ_AHEAD_BYTES (256L << 10)
#define WRITE_CACHE_BYTES (32L << 20)
#define REQUEST_BYTES_MAX (1L << 20)
#define STREAMS 16
#define DIRTY_MAX 4096

enum inode { ROOT = FUSE_ROOT_ID, DISK, COUNTS };
enum kind { READ, WRITE, FLUSH };

struct extent { long start, end; };
struct request { fuse_req_t call; enum kind kind; struct extent bytes; long queued_us; struct request *next; };

static int image;
static long image_bytes;
static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER; /* guards everything below */
static pthread_cond_t has_work = PTHREAD_COND_INITIALIZER;
static struct request *queue; /* the oldest first */
static struct extent streams[STREAMS]; /* what was read ahead; it starts where the stream's last read ended */
static struct extent dirty[DIRTY_MAX];
static long head, next_stream, dirty_count, dirty_bytes;
static long seeks, flushes, read_bytes, written_bytes, busy_us;

static long now_us(void) {
    struct timespec time;
    clock_gettime(CLOCK_MONOTONIC, &time);
    return time.tv_sec * 1000000 + time.tv_nsec / 1000;
}

static int is_near(long offset) { return offset >= head && offset - head < NEAR_BYTES; }

/* Moves the head over the extent, and returns how many microseconds that takes. */
static long transfer(long start, long end, long seek_us) {
    long took = (end - start) / BYTES_PER_US;
    if (is_near(start)) {
        took += (start - head) / BYTES_PER_US;
    } else {
        took += seek_us;
        seeks++;
    }
    head = end;
    return took;
}

static struct extent *find_stream(long offset) {
    for (struct extent *stream = streams; stream < streams + STREAMS; stream++)
        if (stream->end && stream->start <= offset && offset <= stream->end) return stream;
    return NULL;
}

static long serve_read(struct extent bytes, int queued_reads) {
    long seek_us = READ_SEEK_US - (long)(REORDER_GAIN_US * log2(queued_reads));
    struct extent *stream = find_stream(bytes.start);
    long took = 0;
    read_bytes += bytes.end - bytes.start;
    if (!stream) {
        stream = &streams[next_stream++ % STREAMS];
        stream->end = bytes.end;
        took = transfer(bytes.start, bytes.end, seek_us);
    } else if (bytes.end > stream->end) {
        took = transfer(stream->end, bytes.end + READ_AHEAD_BYTES, seek_us);
        stream->end = head;
    }
    stream->start = bytes.end;
    return took;
}

static int compare_starts(const void *left, const void *right) {
    long a = ((const struct extent *)left)->start, b = ((const struct extent *)right)->start;
    return (a > b) - (a < b);
}

static long write_back(void) {
    long took = 0;
    qsort(dirty, dirty_count, sizeof *dirty, compare_starts);
    if (dirty_count) head = -NEAR_BYTES; /* even a write that continues the last one has missed its sector */
    for (struct extent *run = dirty; run < dirty + dirty_count; run++)
        if (run->end > head) took += transfer(run->start > head ? run->start : head, run->end, WRITE_SEEK_US);
    dirty_count = dirty_bytes = 0;
    return took;
}

static int fits_cache(void) { return dirty_count < DIRTY_MAX && dirty_bytes < WRITE_CACHE_BYTES; }

static void add_dirty(struct extent bytes) {
    dirty[dirty_count++] = bytes;
    dirty_bytes += bytes.end - bytes.start;
    written_bytes += bytes.end - bytes.start;
}

/* Removes the next request from the queue. Reads go in ascending order, but overtake nothing that has waited long. */
static struct request *take_request(int *queued_reads) {
    struct request **chosen = &queue;
    int may_overtake = queue->kind == READ && now_us() - queue->queued_us < OVERTAKEN_US_MAX;
    unsigned long least = -1;
    *queued_reads = 0;
    for (struct request **at = &queue; *at && (*at)->kind == READ && *queued_reads < QUEUE_DEPTH; at = &(*at)->next) {
        struct extent bytes = (*at)->bytes, *stream = find_stream(bytes.start);
        long uncached = stream ? stream->end : bytes.start; /* where the head has to begin */
        unsigned long distance = bytes.end <= uncached ? 0 : uncached - head; /* wraps around */
        ++*queued_reads;
        if (may_overtake && distance < least) least = distance, chosen = at;
    }
    struct request *request = *chosen;
    *chosen = request->next;
    return request;
}

static long serve(struct request *request, int queued_reads) {
    if (request->kind == READ) return serve_read(request->bytes, queued_reads);
    long took = request->kind == FLUSH || !fits_cache() ? write_back() : 0;
    if (request->kind == WRITE) add_dirty(request->bytes);
    else flushes++;
    return took;
}

static void answer(struct request *request) {
    struct fuse_bufvec contents = FUSE_BUFVEC_INIT(request->bytes.end - request->bytes.start);
    contents.buf[0].flags = FUSE_BUF_IS_FD | FUSE_BUF_FD_SEEK;
    contents.buf[0].fd = image;
    contents.buf[0].pos = request->bytes.start;
    if (request->kind == READ) fuse_reply_data(request->call, &contents, 0);
    else if (request->kind == WRITE) fuse_reply_write(request->call, contents.buf[0].size);
    else fuse_reply_err(request->call, 0);
    free(request);
}

/* Serves the queue. A request starts when the one before it was due, so that oversleeping does not add up. */
static void *run_head(void *unused) {
    for (long due_us = 0;;) {
        int queued_reads;
        pthread_mutex_lock(&lock);
        while (!queue) pthread_cond_wait(&has_work, &lock);
        struct request *request = take_request(&queued_reads);
        long took = serve(request, queued_reads);
        busy_us += took;
        pthread_mutex_unlock(&lock);
        if (due_us < request->queued_us) due_us = request->queued_us;
        if (due_us < now_us() - OVERSLEEP_US_MAX) due_us = now_us() - OVERSLEEP_US_MAX;
        due_us += took;
        long left_us = due_us - now_us();
        if (left_us > 0) usleep(left_us);
        answer(request);
    }
    return unused;
}

static void enqueue(fuse_req_t call, enum kind kind, long start, long size) {
    struct request *request = malloc(sizeof *request), **last = &queue;
    if (!request) abort();
    *request = (struct request){call, kind, {start, start + size}, now_us(), NULL};
    pthread_mutex_lock(&lock);
    while (*last) last = &(*last)->next;
    *last = request;
    pthread_cond_signal(&has_work);
    pthread_mutex_unlock(&lock);
}

static struct stat describe(fuse_ino_t inode) {
    mode_t mode = inode == ROOT ? S_IFDIR | 0700 : S_IFREG | 0600;
    return (struct stat){.st_ino = inode, .st_mode = mode, .st_nlink = 1, .st_size = inode == DISK ? image_bytes : 0};
}

static void on_init(void *data, struct fuse_conn_info *connection) {
    connection->max_write = REQUEST_BYTES_MAX;
    connection->max_background = connection->congestion_threshold = 4 * QUEUE_DEPTH;
}

static void on_lookup(fuse_req_t call, fuse_ino_t parent, const char *name) {
    fuse_ino_t inode = !strcmp(name, "disk") ? DISK : !strcmp(name, "counts") ? COUNTS : 0;
    struct fuse_entry_param entry = {.ino = inode, .attr = describe(inode), .attr_timeout = 1e6, .entry_timeout = 1e6};
    fuse_reply_entry(call, &entry);
}

static void on_getattr(fuse_req_t call, fuse_ino_t inode, struct fuse_file_info *file) {
    struct stat attributes = describe(inode);
    fuse_reply_attr(call, &attributes, 1e6);
}

static void on_open(fuse_req_t call, fuse_ino_t inode, struct fuse_file_info *file) {
    file->direct_io = 1;
    fuse_reply_open(call, file);
}

static void on_read(fuse_req_t call, fuse_ino_t inode, size_t size, off_t start, struct fuse_file_info *file) {
    if (inode == DISK) return enqueue(call, READ, start, size);
    char text[128];
    pthread_mutex_lock(&lock);
    size_t length = sprintf(text, "%ld %ld %ld %ld %ld\n", seeks, flushes, read_bytes, written_bytes, busy_us);
    pthread_mutex_unlock(&lock);
    fuse_reply_buf(call, text, start ? 0 : length < size ? length : size);
}

static void on_write(fuse_req_t call, fuse_ino_t inode, const char *bytes, size_t size, off_t start,
                     struct fuse_file_info *file) {
    if (inode != DISK || pwrite(image, bytes, size, start) != (ssize_t)size) {
        fuse_reply_err(call, EIO);
        return;
    }
    pthread_mutex_lock(&lock);
    int is_cached = fits_cache();
    if (is_cached) add_dirty((struct extent){start, start + size});
    pthread_mutex_unlock(&lock);
    if (is_cached) fuse_reply_write(call, size);
    else enqueue(call, WRITE, start, size);
}

static void on_fsync(fuse_req_t call, fuse_ino_t inode, int data_only, struct fuse_file_info *file) {
    enqueue(call, FLUSH, 0, 0);
}

int main(int count, char **arguments) {
    const struct fuse_lowlevel_ops operations = {
        .init = on_init, .lookup = on_lookup, .getattr = on_getattr, .open = on_open,
        .read = on_read, .write = on_write, .fsync = on_fsync,
    };
    struct fuse_args options = FUSE_ARGS_INIT(1, arguments);
    pthread_t thread;
    if (count != 3 || (image = open(arguments[1], O_RDWR)) < 0) {
        fprintf(stderr, "usage: %s IMAGE FOLDER\n", arguments[0]);
        return 2;
    }
    image_bytes = lseek(image, 0, SEEK_END);
    struct fuse_session *session = fuse_session_new(&options, &operations, sizeof operations, NULL);
    if (!session || fuse_session_mount(session, arguments[2]) || pthread_create(&thread, NULL, run_head, NULL)) return 1;
    return fuse_session_loop(session) != 0;
}
