/* Writes and syncs without the GIL, for native_disk.py. Linux only. */

#include <Python.h>

#include <errno.h>
#include <stdint.h>
#include <string.h>
#include <sys/eventfd.h>
#include <unistd.h>

/* The beginning of the buffer. The bytes to write follow it. */
struct request {
    int64_t descriptor, offset, length;
};

/* Return 0 when the bytes are durable, or else an errno. */
static int write_and_sync(const Py_buffer *buffer) {
    struct request asked;
    Py_ssize_t room = buffer->len - (Py_ssize_t)sizeof asked;
    if (room < 0) return EINVAL;
    memcpy(&asked, buffer->buf, sizeof asked);
    if (asked.length < 0 || asked.length > room) return EINVAL;
    const char *bytes = (const char *)buffer->buf + sizeof asked;
    ssize_t written;
    while ((written = pwrite((int)asked.descriptor, bytes, asked.length, asked.offset)) < 0)
        if (errno != EINTR) return errno;
    if (written != asked.length) /* A short write is a failed one. One more byte tells why: the disk is full, mostly. */
        return pwrite((int)asked.descriptor, "", 1, asked.offset + written) < 0 ? errno : EIO;
    while (fdatasync((int)asked.descriptor) != 0)
        if (errno != EINTR) return errno;
    return 0;
}

/* Return 0 when `count` asks for the caller, or an errno. Nothing is told or tried after a failure (rule W4). */
static int serve_requests(int asked, int told, const Py_buffer *buffer, eventfd_t *count) {
    do {
        while (eventfd_read(asked, count) != 0)
            if (errno != EINTR) return errno;
        if (*count % 2) {
            int error = write_and_sync(buffer);
            if (error) return error;
            if (eventfd_write(told, 1) != 0) return errno;
        }
    } while (*count < 2);
    return 0;
}

static PyObject *serve(PyObject *module, PyObject *arguments) {
    int asked, told, error;
    Py_buffer buffer;
    eventfd_t count = 0;
    if (!PyArg_ParseTuple(arguments, "iiy*", &asked, &told, &buffer)) return NULL;
    Py_BEGIN_ALLOW_THREADS
    error = serve_requests(asked, told, &buffer, &count);
    Py_END_ALLOW_THREADS
    PyBuffer_Release(&buffer);
    errno = error;
    return error ? PyErr_SetFromErrno(PyExc_OSError) : PyLong_FromUnsignedLongLong(count / 2);
}

static PyMethodDef functions[] = {{"serve", serve, METH_VARARGS, "See `native_disk.Serve`."}, {NULL}};
static struct PyModuleDef definition = {PyModuleDef_HEAD_INIT, "sync_loop", NULL, 0, functions};

PyMODINIT_FUNC PyInit_sync_loop(void) { return PyModuleDef_Init(&definition); }
