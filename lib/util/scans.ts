/** Marks scans of stored history. They keep a daemon busy for a moment, which is no reason to enlarge its heap. */

let running = 0
let lastEndMs = Number.NEGATIVE_INFINITY

export async function runScan<T>(scan: () => Promise<T>): Promise<T> {
  running += 1
  try {
    return await scan()
  } finally {
    running -= 1
    lastEndMs = performance.now()
  }
}

export function hasScannedWithin(periodMs: number): boolean {
  return running > 0 || performance.now() - lastEndMs < periodMs
}
