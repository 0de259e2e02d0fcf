/** The V8 settings of each kind of process; see docs/design/memory.md. */
import { subscribe } from 'node:diagnostics_channel'
import { limitHeapGrowth } from './heap.ts'
import { watchRequestLoad } from './request-load.ts'
import { setDefaultFlag } from './v8-flags.ts'

/** The daemons that run on every machine take their memory from its workloads, so they keep the initial size. */
const MAX_SEMI_SPACE_MIB = { up: 8, server: 8, controllers: 4, agent: 1, dns: 1 }

type Daemon = keyof typeof MAX_SEMI_SPACE_MIB

/** The larger built-in modules that every API client and server loads. */
const COMMON_BUILTINS = ['assert', 'dns', 'http2', 'https', 'zlib']

export function isDaemon(command: string): command is Daemon {
  return Object.hasOwn(MAX_SEMI_SPACE_MIB, command)
}

export function tuneV8(command: string): void {
  if (!isDaemon(command)) {
    // As late as possible, because V8 rejects all precompiled code once a flag has changed.
    subscribe('undici:client:beforeConnect', () => setImmediate(skipWasmOptimization))
    return
  }
  if (command !== 'dns' && process.features.cached_builtins) preloadBuiltins()
  skipWasmOptimization()
  const servesApi = command === 'up' || command === 'server'
  const isSustained = servesApi ? watchRequestLoad() : () => false
  const onAdjust = (): void => setOptimizationThreshold(isSustained())
  limitHeapGrowth({ maxSemiSpaceMiB: MAX_SEMI_SPACE_MIB[command], isSustained, onAdjust })
  // Helper threads cost more to wake than they save on a small young generation.
  setDefaultFlag('parallel-scavenge', false)
}

/**
 * Call this before changing a flag. Most builds of Node.js have precompiled built-in modules, but V8 rejects that code
 * once any flag differs, and compiling them takes three times as long.
 */
function preloadBuiltins(): void {
  for (const name of COMMON_BUILTINS) process.getBuiltinModule(name)
}

/**
 * Keeps the client's HTTP parser, which is WebAssembly, on the baseline compiler. Optimizing it takes a third of a short
 * command's CPU time, and the C library keeps much of the memory.
 */
function skipWasmOptimization(): void {
  setDefaultFlag('wasm-dynamic-tiering', false)
  setDefaultFlag('wasm-tier-up', false)
}

/**
 * Optimizes only code that stays hot. By default, V8 spends more time optimizing for a burst of requests than that
 * saves. Sustained load repays it, and gets V8's defaults.
 */
function setOptimizationThreshold(isSustained: boolean): void {
  if (process.versions.v8.startsWith('11.')) {
    // Node.js 20. Unlike --interrupt-budget, a change of these flags also affects functions that have already run.
    setDefaultFlag('ticks-before-optimization', isSustained ? 3 : 60)
    setDefaultFlag('max-bytecode-size-for-early-opt', isSustained ? 81 : 0)
  } else {
    setDefaultFlag('invocation-count-for-turbofan', isSustained ? 3_000 : 20_000)
  }
}
