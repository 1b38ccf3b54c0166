/** V8 starts a major collection when off-heap memory has grown by 64 MiB since the last one. */
const triggerBytes = 65 * 2 ** 20

/**
 * Requests a major garbage collection on this thread, to release memory that an idle thread would keep. Unlike `gc()`,
 * it needs no V8 flag and marks incrementally. The buffer is never written, so it occupies only address space,
 * and is freed immediately.
 */
export function requestCollection(): void {
  try {
    new ArrayBuffer(triggerBytes).transfer(0)
  } catch {
    // A limit on address space refused the buffer. V8 collects garbage before it gives up.
  }
}
