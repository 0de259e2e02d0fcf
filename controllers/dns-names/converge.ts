/** Applies the updates of a plan one at a time, and reads each of them back. */
import { type Provider, type Update, ZoneFullError } from '../../lib/domain/dns/provider.ts'
import { sameJson } from '../../lib/encoding/same-json.ts'
import { type Clock, sleep } from '../../lib/time/clock.ts'
import type { Outcome, Plan } from './plan.ts'

/** A plan has four steps, and a read that overlaps a delayed update can repeat one. */
const MAX_UPDATES = 8
/** BIND with inline signing serves an update only after it has acknowledged it. */
const READ_BACK_DELAYS_MS = [50, 250, 1_000, 4_000]

export interface Convergence {
  readonly provider: Provider
  readonly server: string
  /** Reads the records, and plans the next update. */
  readonly readPlan: () => Promise<Plan>
  readonly clock: Clock
  readonly signal: AbortSignal
}

/** Rejects with the provider's error, or if the provider does not serve what it has accepted. */
export async function converge(convergence: Convergence): Promise<Outcome> {
  let planned = await convergence.readPlan()
  for (let updates = 0; planned.update !== undefined; updates++) {
    if (updates === MAX_UPDATES) throw notAppliedError(convergence)
    await convergence.provider.update(planned.update).catch(async (error: unknown) => {
      // Some of the additions may have fit.
      if (error instanceof ZoneFullError) await convergence.readPlan()
      throw error
    })
    planned = await readBack(convergence, planned.update)
  }
  return planned
}

/** Resolves with the next plan once the update has taken effect. */
async function readBack(convergence: Convergence, applied: Update): Promise<Plan> {
  const { readPlan, clock, signal } = convergence
  for (let attempt = 0; ; attempt++) {
    const planned = await readPlan()
    if (!sameJson(planned.update, applied)) return planned
    const delayMs = READ_BACK_DELAYS_MS[attempt]
    if (delayMs === undefined) throw notAppliedError(convergence)
    await sleep(clock, delayMs, signal)
  }
}

function notAppliedError({ server }: Convergence): Error {
  const problem = `${server} accepted the update, but returns other records or another TTL`
  return new Error(`${problem}; check its log, and that no other program changes these records`)
}
