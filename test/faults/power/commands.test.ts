// deadline: 1500 s
/** Cuts the power of all hosts as soon as a command has succeeded. The fleet must return by itself, with the result. */

import * as assert from 'uvu/assert'
import type { FleetReport } from '../../../lib/domain/diagnosis/report.ts'
import { REPEATED_CRASHES } from '../../../lib/domain/machines/host-crash.ts'
import { type Storage, startRestServer } from '../../support/backups/backup-repository.ts'
import { SHELL_FUNCTIONS, STORED_RESULTS } from '../../support/commands/stored-results.ts'
import { buildImageArchive } from '../../support/pods/image-archive.ts'
import { suiteOf } from '../../support/requirements.ts'
import { until } from '../../support/until.ts'
import { HOSTS, NEEDS, openPowerHosts, type PowerFleet } from './fleet.ts'

const test = suiteOf('a power cut after each command', { needs: [...NEEDS, 'restic', 'rclone'] })
const CHECK_TIMEOUT_MS = 25_000

let fleet: PowerFleet
let storage: Storage
const hosts: string[] = [...HOSTS]
let machines: readonly string[] = []

test.before(async () => {
  fleet = await openPowerHosts()
  storage = await startRestServer(fleet.hosts.lab.hostAddress)
  fleet.write('repository-flags', storage.flags.join(' '))
  fleet.write('image.tar', buildImageArchive('power/loaded:1', 'first', { fillerBytes: 1_000_000 }).bytes)
})

test.after(async () => {
  await storage?.[Symbol.asyncDispose]()
  await fleet?.[Symbol.asyncDispose]()
})

/** Six consecutive rounds have all the orders of three hosts. */
function bootOrder(round: number): string[] {
  const first = round % hosts.length
  const rotated = [...hosts.slice(first), ...hosts.slice(0, first)]
  return round % 2 === 0 ? rotated : rotated.toReversed()
}

async function untilSucceeds(script: string): Promise<void> {
  const succeeds = async (): Promise<boolean> => {
    const { code, output } = await fleet.shell(`${SHELL_FUNCTIONS}\n${script}`)
    if (code !== 0) throw new Error(`exit code ${code}: ${output.slice(-400)}`)
    return true
  }
  await until(succeeds, { what: script, timeoutMs: CHECK_TIMEOUT_MS })
}

for (const [round, result] of STORED_RESULTS.entries()) {
  test(`cut ${round + 1} keeps the result of ${result.commands.join(', ')}`, async () => {
    if (result.newHost) {
      await fleet.createHost(result.newHost)
      hosts.push(result.newHost)
    }
    await fleet.run(`${SHELL_FUNCTIONS}\n${result.run}`)
    await fleet.cut(hosts)

    machines = result.machines ?? machines
    await fleet.reconnect()
    for (const host of bootOrder(round)) await fleet.boot([host])
    await fleet.waitUntilBack(machines)
    await untilSucceeds(`on_servers 'systemctl is-active flotilla-server && systemctl is-active flotilla-controllers'`)
    await untilSucceeds(result.check)
  })
}

test('the crashes are the only problem after the last cut', async () => {
  const hasRecovered = async (): Promise<boolean> => {
    const { problems } = JSON.parse(await fleet.flotilla('status -o json')) as FleetReport
    assert.equal(
      problems.filter(({ cause }) => cause.reason !== REPEATED_CRASHES),
      [],
    )
    return true
  }
  await until(hasRecovered, { what: 'a healthy fleet', timeoutMs: CHECK_TIMEOUT_MS })
})

test.run()
