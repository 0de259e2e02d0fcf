/** Measures the resident memory of idle processes, all running concurrently. */
import { setTimeout as delay } from 'node:timers/promises'
import { requirement } from '../support/requirements.ts'
import { agentPid } from './flotilla/machines.ts'
import { residentMB } from './flotilla/proc.ts'
import { type BenchFleet, startBenchFleet } from './flotilla/running.ts'
import { createIdle } from './flotilla/units.ts'
import { atMost, type Benchmark, type Settings } from './harness/figure.ts'
import { type Collector, rounds } from './harness/rounds.ts'
import { runLoad } from './load/run.ts'

const TOGETHER_MB = atMost(200)
const AGENT_MB = atMost(80)
const MACHINES = ['m1', 'm2', 'm3']
const OBJECTS = 10_000

export const memory: Benchmark = {
  name: 'memory',
  asks: 'memory (RSS) of idle processes',
  async run(settings) {
    const notes = [
      '"here" is server, controllers and agent in one process; its agent uses the driver that this host has',
    ]
    const noLab = requirement('lab')
    if (noLab !== undefined) notes.push(`the agent alone was not measured: ${noLab}`)
    return { figures: await rounds(1, 0, (collect) => round(collect, settings)), notes }
  },
}

async function round(collect: Collector, settings: Settings): Promise<void> {
  await using server = await startBenchFleet(['server'])
  await using control = await startBenchFleet(['up', '--machines', '0'])
  await using here = await startBenchFleet(['up', '--here', '--machines', '0'])
  await idle(settings)
  collect.add('server', 'RSS, idle', 'MB', await residentMB(server.pid))
  collect.add('server + controllers', 'RSS, idle', 'MB', await residentMB(control.pid), TOGETHER_MB)
  collect.add('here', 'RSS, idle', 'MB', await residentMB(here.pid), TOGETHER_MB)
  await fill(server)
  await idle(settings)
  collect.add('server', `RSS, idle, after ${OBJECTS} creates of 1 KB`, 'MB', await residentMB(server.pid))
  if (requirement('lab') === undefined) await agentAlone(collect, settings)
}

async function agentAlone(collect: Collector, settings: Settings): Promise<void> {
  await using up = await startBenchFleet(['up', '--machines', String(MACHINES.length)])
  await idle(settings)
  for (const machine of MACHINES)
    collect.add('agent', 'RSS, idle', 'MB', await residentMB(await agentPid(up.dataDir, machine)), AGENT_MB)
}

async function fill({ api }: BenchFleet): Promise<void> {
  const request = createIdle(api, 1024)
  await runLoad({ do: 'burst', target: api, request, connections: 32, firstNumber: 0, requests: OBJECTS })
}

/** Waits long enough for startup memory to be released. */
function idle({ quick }: Settings): Promise<void> {
  return delay(quick ? 2_000 : 10_000)
}
