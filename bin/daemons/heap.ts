/** Tunes V8 for long-running processes that are mostly idle. V8 rereads these flags, unlike the heap's size limits. */
import { getHeapStatistics, setFlagsFromString } from 'node:v8'

/** Time allowed for loading modules, filling caches and opening watches. */
const STARTUP_MS = 5_000
const CHECK_EVERY_MS = 2_000
/** The share of a core above which throughput matters more than memory. */
const BUSY_SHARE = 0.3
const GROWTH_PERCENT = 30
const BUSY_GROWTH_PERCENT = 60
/** The most garbage that the higher percentage may allow. A large heap has enough room with the lower one. */
const BUSY_GROWTH_BYTES = 48 * 1024 ** 2
/** The larger built-in modules that every API client and server loads. */
const COMMON_BUILTINS = ['assert', 'dns', 'http2', 'https', 'zlib']

/**
 * Call this before changing a flag. Node.js ships its built-in modules precompiled, but V8 rejects that code once any
 * flag differs, and compiling them takes three times as long.
 */
export function preloadBuiltins(): void {
  for (const name of COMMON_BUILTINS) process.getBuiltinModule(name)
}

/**
 * Optimizes only code that stays hot. V8 11, that of Node.js 20, has no middle tier, and spends more time optimizing for a
 * burst of a few hundred requests than that saves.
 */
export function delayOptimization(): void {
  if (process.versions.v8.startsWith('11.')) setFlagsFromString('--interrupt-budget=1000000')
}

/**
 * Keeps the HTTP parser, which is WebAssembly, on the baseline compiler. Optimizing it takes a third of a short command's
 * CPU time, and the C library keeps much of the memory.
 */
export function skipWasmOptimization(): void {
  setFlagsFromString('--no-wasm-dynamic-tiering --no-wasm-tier-up')
}

/**
 * Keeps startup from growing the heap permanently. V8 doubles its young generation whenever enough objects survive and
 * never shrinks it, and startup loads thousands of long-lived functions. Suspending growth saves an idle process about
 * 20 MB.
 */
export function limitStartupHeap(): void {
  setFlagsFromString('--semi-space-growth-factor=1 --no-parallel-scavenge')
  setTimeout(() => setFlagsFromString('--semi-space-growth-factor=2'), STARTUP_MS).unref()
}

/**
 * For the daemons that run on every machine, whose memory is taken from its workloads. The young generation keeps its
 * initial size; one burst of work would otherwise grow it by up to 30 MB for good. Helper threads cost more to wake than
 * they save on so small a generation.
 */
export function minimizeHeap(): void {
  setFlagsFromString('--semi-space-growth-factor=1 --no-parallel-scavenge')
  skipWasmOptimization()
}

/** How far the old generation may grow before the next collection. */
export function heapGrowthPercent(coreShare: number, heapBytes: number): number {
  if (coreShare <= BUSY_SHARE) return GROWTH_PERCENT
  const percent = Math.round((100 * BUSY_GROWTH_BYTES) / heapBytes)
  return Math.max(GROWTH_PERCENT, Math.min(BUSY_GROWTH_PERCENT, percent))
}

/**
 * On a host with much memory, V8 lets the old generation reach four times its live size before it collects it, which
 * takes many minutes under light load and looks like a leak. This collects sooner, with more room while the process is busy.
 */
export function limitHeapGarbage(): void {
  let [percent, usage] = [GROWTH_PERCENT, process.cpuUsage()]
  const apply = () => setFlagsFromString(`--heap-growing-percent=${percent}`)
  apply()
  setInterval(() => {
    const { user, system } = process.cpuUsage(usage)
    const previous = percent
    usage = process.cpuUsage()
    percent = heapGrowthPercent((user + system) / 1_000 / CHECK_EVERY_MS, getHeapStatistics().used_heap_size)
    if (percent !== previous) apply()
  }, CHECK_EVERY_MS).unref()
}
