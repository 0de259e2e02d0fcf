// deadline: 180 s
/** Servers and agents whose clock is wrong, and is corrected while they run. libfaketime shifts the wall clock. */

import { readdirSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import * as assert from 'uvu/assert'
import { MACHINE_LEASES } from '../../../crds/group.ts'
import { Lease } from '../../../crds/index.ts'
import { runCommand } from '../../support/clients/cli.ts'
import { freePorts } from '../../support/network/free-ports.ts'
import { fakeClock } from '../../support/processes/fake-clock.ts'
import { flotilla, type Product, startFlotilla, startProduct } from '../../support/processes/product.ts'
import { suiteOf } from '../../support/requirements.ts'
import { tempDir } from '../../support/temp-dir.ts'
import { until } from '../../support/until.ts'

const test = suiteOf('wrong clocks', { needs: ['libfaketime'] })

/** Joins the machine m1, and returns a function that starts its agent. */
async function joinMachine(server: Product) {
  const configDir = tempDir()
  const command = (await runCommand(['token', 'create'], server)).stdout.trim().split(' ').slice(1)
  const { code, stderr } = await flotilla([...command, '--name', 'm1', '--config-dir', configDir], server)
  assert.is(code, 0, stderr)
  const kubeconfig = join(configDir, 'kubeconfig')
  const flags = ['--data-dir', tempDir(), '--driver', 'process', '--listen', '127.0.0.1:0', '--etcd-v2-listen', '']
  return (env = {}) => startFlotilla(['agent', '--kubeconfig', kubeconfig, ...flags], kubeconfig, env)
}

const certificatesOf = ({ dataDir }: Product) =>
  readdirSync(join(dataDir, 'pki'))
    .filter((name) => name.endsWith('.crt'))
    .map((name) => readFileSync(join(dataDir, 'pki', name), 'utf8'))

for (const offset of ['-730d', '+730d'])
  test(`a server started with a clock offset of ${offset} keeps working after the clock is corrected`, async () => {
    // Another process could be given an ephemeral port between the two starts.
    const listen = `127.0.0.1:${(await freePorts(1))[0]}`
    const first = await startProduct(['server', '--listen', listen])
    const startAgent = await joinMachine(first)
    const before = certificatesOf(first)
    await first.stop()
    const clock = fakeClock(offset)
    const server = await startProduct(['server', '--listen', listen], { dataDir: first.dataDir, env: clock.env })
    try {
      if (offset.startsWith('-')) assert.equal(certificatesOf(server), before)
      await using agent = await startAgent()
      const readLease = () => server.admin.get(Lease, 'm1', { namespace: MACHINE_LEASES })
      // A machine's certificate is valid from 1970, so only a clock that is ahead rejects it.
      if (offset.startsWith('-')) await until(readLease, { what: 'the first heartbeat', timeoutMs: 30_000 })
      else await agent.waitForLine(/rejects this machine: .*check the clock of the server/, { timeoutMs: 30_000 })
      clock.set('+0')
      const correctedMs = Date.now() + 1_000 // libfaketime caches the offset
      const isRenewed = async () => Date.parse((await readLease()).spec?.renewTime ?? '') > correctedMs
      await until(isRenewed, { what: 'a heartbeat', timeoutMs: 20_000 })
    } finally {
      await server.stop()
    }
  })

test('status reports a machine whose clock is ahead, until it is corrected', async () => {
  const server = await startProduct(['server'])
  try {
    const clock = fakeClock('+2h')
    await using _agent = await (await joinMachine(server))(clock.env)
    const status = async () => (await runCommand(['status'], server)).stdout
    const isReported = async () => /clock of machine m1 is (119m|120m) ahead/.test(await status())
    await until(isReported, { what: 'the skew to be reported', timeoutMs: 30_000 })
    clock.set('+0')
    await until(async () => !(await status()).includes('clock of'), { what: 'the report to end', timeoutMs: 30_000 })
  } finally {
    await server.stop()
  }
})

test.run()
