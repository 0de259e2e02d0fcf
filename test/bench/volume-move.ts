/** How long `flotilla volume move` interrupts an application that keeps rewriting 1% of its volume. */
import { join } from 'node:path'
import { VolumeTransfer } from '../../crds/machine/volume-transfer.ts'
import { type ApiClient, connect } from '../../lib/client/client.ts'
import type { WatchEvent } from '../../lib/client/watch.ts'
import { buildClaimPod, claimWorkloads } from '../support/lab/claim-workloads.ts'
import { labFaults } from '../support/lab/lab-faults.ts'
import { runProcess } from '../support/processes/process.ts'
import { requirement } from '../support/requirements.ts'
import { until } from '../support/until.ts'
import { bundle } from './flotilla/bundle.ts'
import { startBenchFleet } from './flotilla/running.ts'
import { atMost, type Benchmark, type Goal } from './harness/figure.ts'
import { rounds } from './harness/rounds.ts'

const FILES = 16
const SLOW = { timeoutMs: 300_000 }

/** Rewrites the same 1% of every file, spread over it, and logs the time after each file. */
function script(fileMiB: number): string {
  const blocks = fileMiB * 4
  return `export PATH=/usr/bin; cd /data; trap exit TERM
for file in $(seq ${FILES}); do [ -e $file ] || { head -c ${fileMiB}M /dev/urandom >$file; sync $file; }; done
while :; do for file in $(seq ${FILES}); do
  date +%s%3N >>times
  for block in $(seq 0 100 ${blocks - 1}); do
    dd if=/dev/urandom of=$file bs=256K count=1 seek=$block conv=notrunc status=none
  done
  sleep 0.1
done; done`
}

/** Records when each phase of a transfer begins, until the signal is aborted. */
function watchPhases(admin: ApiClient, resourceVersion: string, signal: AbortSignal): Map<string | undefined, number> {
  const times = new Map<string | undefined, number>()
  const onEvent = ({ object }: WatchEvent) => {
    const { phase, phaseTime = '' } = (object as VolumeTransfer).status ?? {}
    times.set(phase, Date.parse(phaseTime))
  }
  admin.watch(VolumeTransfer, { resourceVersion, onEvent, signal }).catch(() => {}) // aborted
  return times
}

export const volumeMove: Benchmark = {
  name: 'volume-move',
  asks: 'how long the move of a 2 GiB volume, of which 1% changes, interrupts its application',
  lacking: () => requirement('lab') ?? requirement('docker') ?? requirement('nftables') ?? requirement('rsync'),
  async run({ quick }) {
    const fileMiB = quick ? 4 : 128
    await using fleet = await startBenchFleet(['up', '--machines', '2'])
    const KUBECONFIG = join(fleet.dataDir, 'kubeconfig')
    // The server's store shares its disk with the volume.
    const admin = connect({ kubeconfigPath: KUBECONFIG, timeoutMs: 60_000 })
    await using _ = { [Symbol.asyncDispose]: () => admin.close() }
    const { inside } = labFaults({ dataDir: fleet.dataDir, process: undefined as never })
    const workloads = claimWorkloads(admin)
    await workloads.createClaim('data', '3Gi')
    const spec = buildClaimPod(script(fileMiB), ['data'])
    // Without a request, the application would get no CPU time while the copy keeps the shared cores busy.
    const containers = spec.containers.map((one) => ({ ...one, resources: { requests: { cpu: '500m' } } }))
    await workloads.createSet('app', { ...spec, containers })
    const timesAfter = async (sinceMs: number) => {
      const { machine, path } = await workloads.locate('data')
      const times = (await inside(machine, `cat ${path}/times`)).split('\n').map(Number)
      return (times.at(-1) ?? 0) > sinceMs && times
    }
    await until(() => timesAfter(0), { what: 'the volume is filled', ...SLOW })
    const figures = await rounds(1, 0, async (collect) => {
      const target = (await workloads.locate('data')).machine === 'm1' ? 'm2' : 'm1'
      const watching = new AbortController()
      const { resourceVersion = '' } = (await admin.list(VolumeTransfer)).metadata
      const phases = watchPhases(admin, resourceVersion, watching.signal)
      const startMs = Date.now()
      const command = [process.execPath, bundle(), 'volume', 'move', 'pvc/data', '--to', target]
      const { code, stderr } = await runProcess(command, { env: { KUBECONFIG }, ...SLOW })
      watching.abort()
      if (code !== 0) throw new Error(stderr)
      const endedMs = Date.now()
      const times = await until(() => timesAfter(endedMs), { what: 'the application runs again', ...SLOW })
      const [finishingMs, switchingMs] = [Number(phases.get('Finishing')), Number(phases.get('Switching'))]
      const gaps = times.map((time, at) => (time > startMs ? time - (times[at - 1] ?? time) : 0))
      const resumedAt = times.findIndex((time) => time > finishingMs)
      const add = (what: string, ms: number, goal?: Goal) =>
        collect.add('flotilla', `${FILES * fileMiB} MiB: ${what}`, 's', ms / 1_000, goal)
      add('interruption', Number(gaps[resumedAt]), atMost(10))
      add('final pass with its comparison', switchingMs - finishingMs)
      add('longest gap between writes before it', Math.max(...gaps.slice(0, resumedAt)))
      add('whole command', endedMs - startMs)
    })
    return { figures, notes: ['interruption: from the last write on the source to the first on the target'] }
  },
}
