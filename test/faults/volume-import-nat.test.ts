// deadline: 280 s
/** Imports and exports through an agent behind NAT, and measures the peak memory of each process on the way. */
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import * as assert from 'uvu/assert'
import { shell } from '../support/backups/odd-files.ts'
import { createHostBehindNat } from '../support/lab/network-hosts.ts'
import { moveToOwnNetwork, NAMESPACE_REQUIREMENTS } from '../support/lab/own-namespaces.ts'
import { startJoinedAgent, waitForReachability } from '../support/processes/joined-agent.ts'
import { startKillableControllers } from '../support/processes/kills.ts'
import { startFlotilla, startProduct } from '../support/processes/product.ts'
import { suiteOf } from '../support/requirements.ts'
import { tempDir } from '../support/temp-dir.ts'

moveToOwnNetwork()
const test = suiteOf('importing and exporting behind NAT', {
  needs: [...NAMESPACE_REQUIREMENTS, 'nftables', 'conntrack'],
})
const SIZES_MIB = [50, 500]
/** A tenth of the additional data. */
const MAX_GROWTH_MIB = 45
const SAMPLE_MS = 20

/** 0 for a process that has exited. */
function readPeakMiB(pid: number): number {
  try {
    return Math.round(Number(/VmHWM:\s*(\d+)/.exec(readFileSync(`/proc/${pid}/status`, 'utf8'))?.[1] ?? 0) / 1024)
  } catch {
    return 0
  }
}

/** Returns the command's peak memory. */
async function measure(command: string, kubeconfig: string): Promise<number> {
  await using running = await startFlotilla(command.split(' '), kubeconfig)
  let peakMiB = 0
  const sampling = setInterval(() => {
    peakMiB = Math.max(peakMiB, readPeakMiB(running.pid))
  }, SAMPLE_MS)
  const { code } = await running.exited
  clearInterval(sampling)
  assert.is(code, 0, running.lines.join('\n'))
  return peakMiB
}

test('the data passes through the tunnel unchanged, and no process needs more memory for more data', async () => {
  await using host = await createHostBehindNat('198.51.100.1')
  await using server = await startProduct(['server', '--listen', '0.0.0.0:6443'])
  await using _controllers = await startKillableControllers(server, ['--lease-duration', '30s'])
  const { kubeconfig, admin } = server
  await using agent = await startJoinedAgent('home', { kubeconfig, server: '198.51.100.254:6443', before: host.before })
  await waitForReachability(admin, 'home', 'Tunneled')

  const peaks: Record<string, number>[] = []
  for (const size of SIZES_MIB) {
    const directory = tempDir()
    await shell(directory, `mkdir source; head -c ${size}M /dev/urandom | split -b 5M - source/`)
    const [source, copy] = [join(directory, 'source'), join(directory, 'copy')]
    const peak = {
      import: await measure(`volume import pvc/data-${size} --from ${source} --machine home`, kubeconfig),
      export: await measure(`volume export pvc/data-${size} --to ${copy}`, kubeconfig),
      server: readPeakMiB(server.process.pid),
      agent: readPeakMiB(agent.pid),
    }
    await shell(directory, 'diff -r source copy')
    console.log(`peak memory in MiB, for ${size} MiB of data: ${JSON.stringify(peak)}`)
    peaks.push(peak)
  }
  const [small = {}, large = {}] = peaks
  for (const [name, peakMiB] of Object.entries(small)) {
    assert.ok(peakMiB > 0, `${name} was not measured`)
    assert.ok((large[name] ?? 0) - peakMiB < MAX_GROWTH_MIB, `${name}: ${JSON.stringify(peaks)}`)
  }
})

test.run()
