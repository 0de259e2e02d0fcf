/** Applies the same load to each system in sequence. Flotilla runs first, and its ratio to each peer is reported. */
import type { Goal, Settings } from '../harness/figure.ts'
import type { Collector } from '../harness/rounds.ts'
import type { Target } from './connection.ts'
import type { LoadResult } from './job.ts'
import { runLoad } from './run.ts'

export interface Contender {
  readonly who: string
  readonly target: Target
  readonly request: string
}

/** Targets relative to one peer. */
export interface Bars {
  /** Our rate ÷ its rate. */
  readonly rate?: Goal
  /** Our p99 ÷ its p99. */
  readonly p99?: Goal
}

export interface Load {
  /** What is counted, for example `creates`. */
  readonly what: string
  readonly connections: number
  readonly firstNumber: number
  readonly ring?: number
  /** Overrides the times of a full run. */
  readonly times?: typeof LONG
  /** Targets by peer name. */
  readonly bars?: Readonly<Record<string, Bars>>
}

export async function takeTurns(
  collect: Collector,
  contenders: readonly Contender[],
  load: Load,
  { quick, report }: Settings,
): Promise<void> {
  const { what, connections, bars = {} } = load
  const at = `${connections} connection${connections === 1 ? '' : 's'}`
  let ours: LoadResult | undefined
  for (const contender of contenders) {
    const { who } = contender
    report(`${what}: ${who}, ${at}`)
    const result = await bear(contender, load, quick ? SHORT : (load.times ?? LONG))
    ours ??= result
    collect.add(who, `${what}, ${at}`, '/s', rateOf(result))
    collect.add(who, `${what}, ${at}: p99`, 'ms', result.latencyMs.p99)
    if (ours === result) continue
    const beside = `flotilla ÷ ${who}`
    collect.add(beside, `${what}, ${at}`, '×', rateOf(ours) / rateOf(result), bars[who]?.rate)
    collect.add(beside, `${what}, ${at}: p99`, '×', ours.latencyMs.p99 / result.latencyMs.p99, bars[who]?.p99)
  }
}

/** Sends an untimed burst to fill or warm up a server. */
export async function burst({ who, target, request }: Contender, requests: number, firstNumber = 0): Promise<void> {
  const { refused } = await runLoad({ do: 'burst', target, request, connections: 32, firstNumber, requests })
  refuseRefusals(who, refused)
}

const SHORT = { warmupMs: 200, durationMs: 800 }
const LONG = { warmupMs: 500, durationMs: 2_500 }

async function bear({ who, target, request }: Contender, load: Load, times: typeof LONG): Promise<LoadResult> {
  const { connections, firstNumber, ring } = load
  const job = { do: 'closed-loop', target, request, connections, firstNumber, ...(ring && { ring }), ...times } as const
  const result = await runLoad(job)
  refuseRefusals(who, result.refused)
  return result
}

function refuseRefusals(who: string, refused: LoadResult['refused']): void {
  if (Object.keys(refused).length > 0) throw new Error(`${who} refused: ${JSON.stringify(refused)}`)
}

const rateOf = ({ requests, seconds }: LoadResult) => requests / seconds
