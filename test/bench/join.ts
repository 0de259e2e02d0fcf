/** Measures joining with two systemd hosts: one runs the server, the other the command from `flotilla token create`. */
import { type Machine, openLab } from '../../bin/lab/index.ts'
import { requirement } from '../support/requirements.ts'
import { tempDir } from '../support/temp-dir.ts'
import { FLOTILLA_ON_HOST, listProgramBinds } from './flotilla/lab-host.ts'
import { atMost, type Benchmark } from './harness/figure.ts'
import { type Collector, rounds } from './harness/rounds.ts'

const READY = atMost(2_000)
const TIMEOUT_MS = 90_000
const silent = () => undefined

export const join: Benchmark = {
  name: 'join',
  asks: 'time from running the join command until the machine is Ready',
  lacking: () => requirement('lab'),
  async run({ quick }) {
    await using lab = await openHosts()
    const { server, host } = lab
    await flotilla(server, 'install server')
    const round = (collect: Collector) => joinOnce(server, host, collect)
    return {
      figures: await rounds(quick ? 1 : 5, 1, round),
      notes: ['systemd starts the agent as a service; the host has the program and nothing else of the fleet'],
    }
  },
}

async function joinOnce(server: Machine, host: Machine, collect: Collector): Promise<void> {
  const line = await flotilla(server, 'token create')
  const startMs = performance.now()
  const output = await flotilla(host, line.replace('flotilla ', ''))
  const tookMs = performance.now() - startMs
  if (!output.includes('ready: this host is machine host')) throw new Error(output)
  collect.add('flotilla join', 'start of the command to Ready', 'ms', tookMs, READY)
  await flotilla(server, 'machine remove host --force')
  await flotilla(host, 'uninstall')
  await run(host, 'rm -rf /etc/flotilla /var/lib/flotilla')
}

const flotilla = (on: Machine, words: string) => run(on, `${FLOTILLA_ON_HOST} ${words}`)

async function run(on: Machine, script: string): Promise<string> {
  const { code, stdout, stderr } = await on.exec(['bash', '-c', script], { timeoutMs: TIMEOUT_MS })
  if (code !== 0) throw new Error(`${on.name}: ${script}: ${stdout}${stderr}`)
  return stdout.trim()
}

async function openHosts() {
  const lab = await openLab({ dataDir: tempDir(), log: { debug: silent, info: silent, warn: silent } })
  const create = async (name: string): Promise<Machine> => {
    const machine = await lab.create(name, { binds: listProgramBinds() })
    await machine.waitRunning(TIMEOUT_MS)
    return machine
  }
  try {
    const [server, host] = await Promise.all([create('server'), create('host')])
    return { server, host, [Symbol.asyncDispose]: () => lab.close() }
  } catch (error) {
    await lab.close()
    throw error
  }
}
