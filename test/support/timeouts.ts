/** Multiplier for timeouts that are stated for an idle host. Tests check behavior; speed is left to the benchmarks. */
export const TIMEOUT_FACTOR = 5

/** A generous limit for work that must be bounded. On an idle host, such work takes less than a tenth of it. */
export const WORK_LIMIT_MS = 20_000
