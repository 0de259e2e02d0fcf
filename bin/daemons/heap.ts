/** Keeps the heap of a long-running process close to its live size. V8 rereads these flags, unlike the size limits. */
import { setFlagsFromString } from 'node:v8'

/** Time allowed for loading modules, filling caches and opening watches. */
const STARTUP_MS = 5_000
const CHECK_EVERY_MS = 2_000
/** The share of a core above which throughput matters more than memory. */
const BUSY_SHARE = 0.3
const GROWTH_PERCENT = 30
const BUSY_GROWTH_PERCENT = 60

/**
 * Keeps startup from growing the heap permanently. V8 doubles its young generation whenever enough objects survive and
 * never shrinks it, and startup loads thousands of long-lived functions. Suspending growth saves an idle process about
 * 20 MB.
 */
export function limitStartupHeap(): void {
  setFlagsFromString('--semi-space-growth-factor=1')
  setTimeout(() => setFlagsFromString('--semi-space-growth-factor=2'), STARTUP_MS).unref()
}

/**
 * For the daemons that run on every machine, whose memory is taken from its workloads. The young generation keeps its
 * initial size; one burst of work would otherwise grow it by up to 30 MB for good. The HTTP parser, which is WebAssembly,
 * stays on the baseline compiler, because the C library keeps much of the memory that optimizing it takes.
 */
export function minimizeHeap(): void {
  for (const flag of ['--semi-space-growth-factor=1', '--no-wasm-dynamic-tiering', '--no-wasm-tier-up'])
    setFlagsFromString(flag)
}

/**
 * On a host with much memory, V8 lets the old generation reach four times its live size before it collects it, which
 * takes many minutes under light load and looks like a leak. This collects sooner, with more room while the process is busy.
 */
export function limitHeapGarbage(): void {
  let [isBusy, usage] = [false, process.cpuUsage()]
  const apply = () => setFlagsFromString(`--heap-growing-percent=${isBusy ? BUSY_GROWTH_PERCENT : GROWTH_PERCENT}`)
  apply()
  setInterval(() => {
    const { user, system } = process.cpuUsage(usage)
    const wasBusy = isBusy
    usage = process.cpuUsage()
    isBusy = (user + system) / 1_000 > BUSY_SHARE * CHECK_EVERY_MS
    if (isBusy !== wasBusy) apply()
  }, CHECK_EVERY_MS).unref()
}
