/** Measures an incremental backup against restic by hand, its pause, and the agent's memory with ten times the files. */
import { join } from 'node:path'
import { labNames } from '../../bin/lab/names.ts'
import type { VolumeBackup } from '../../crds/backup/volume-backup.ts'
import { BackupPolicy, Machine, Unit } from '../../crds/index.ts'
import { connect } from '../../lib/client/client.ts'
import { startRestServer } from '../support/backups/backup-repository.ts'
import { labFaults } from '../support/lab/lab-faults.ts'
import { runProcess } from '../support/processes/process.ts'
import { requirement } from '../support/requirements.ts'
import { until } from '../support/until.ts'
import { bundle, INSTALLED_FLAGS } from './flotilla/bundle.ts'
import { findProcesses, peakOf, residentMB } from './flotilla/proc.ts'
import { startBenchFleet } from './flotilla/running.ts'
import { atMost, type Benchmark } from './harness/figure.ts'
import { collector, countRounds } from './harness/rounds.ts'

const LONG = { timeoutMs: 600_000 }
const NAME = 'writer.service'
const DATA = '/var/lib/writer'
const content = `[Service]\nStateDirectory=writer\nExecStart=/bin/sh -c 'while sleep 0.1; do date >>${DATA}/log; done'\n`
const CHANGE_EVERY_FILE = `for file in ${DATA}/block*; do head -c 10kB /dev/urandom 1<>$file; done; sync -f ${DATA}`

export const backup: Benchmark = {
  name: 'backup',
  asks: 'time and pause of a backup of 2 GB of which 1% changed, and the memory of the agent by number of files',
  lacking: () => requirement('lab') ?? requirement('restic') ?? requirement('rclone') ?? requirement('etcd'),
  async run({ quick, report }) {
    const [megabytes, files] = quick ? [100, 500] : [2_000, 5_000]
    await using fleet = await startBenchFleet(['up', '--machines', '1', ...INSTALLED_FLAGS])
    const KUBECONFIG = join(fleet.dataDir, 'kubeconfig')
    const admin = connect({ kubeconfigPath: KUBECONFIG })
    const on = (script: string) =>
      labFaults({ dataDir: fleet.dataDir, process: undefined as never }).inside('m1', script, LONG)
    const volume = async (...argv: readonly string[]) => {
      const { code, stdout, stderr } = await runProcess([process.execPath, bundle(), 'volume', ...argv], {
        env: { KUBECONFIG },
        ...LONG,
      })
      if (code !== 0) throw new Error(`flotilla volume ${argv[0]}: ${stderr}`)
      return stdout
    }
    const backUp = async () =>
      (JSON.parse(await volume('backup', `unit/${NAME}`, '-o', 'json')) as VolumeBackup).status ?? {}
    await admin.create(Unit, { metadata: { name: NAME }, spec: { content } })
    await admin.create(BackupPolicy, { metadata: { name: 'manual' }, spec: { units: {}, suspend: true } })
    const address = (await admin.get(Machine, 'm1')).status?.agent?.address ?? ''
    await admin.close()
    await using storage = await startRestServer(address.replace(/\d+$/, '1'))
    const key = (await volume('enable-backups', ...storage.flags)).trim().split('\n').at(-1)
    // Retention and uploads of the server would compete for the CPU.
    await volume('disable-backups')
    await until(() => on(`ls ${DATA}/log`), { what: 'the unit', timeoutMs: 60_000 })
    const fill = (prefix: string, total: string, each: string) =>
      on(`head -c ${total} /dev/urandom | split -b ${each} -a 5 - ${DATA}/${prefix}; sync -f ${DATA}`)
    const login = Object.values(storage.env).map(encodeURIComponent).join(':')
    const byHand = `export RESTIC_REPOSITORY='${storage.url.replace('://', `://${login}@`)}'
export RESTIC_PASSWORD=$(printf 'restic:%s' '${key}' | sha256sum | cut -c 1-64)
start=$(date +%s%N); restic backup -q --host m1.first-pass --cache-dir /var/lib/flotilla/agent/restic-cache/boot-* ${DATA} && echo $(($(date +%s%N) - start))`
    report(`first backup of ${megabytes} MB`)
    await fill('block', `${megabytes}MB`, '1MB')
    await backUp()
    const collect = collector()
    const compare = async (shape: string, change: () => Promise<unknown>) => {
      await change()
      const commandStartMs = performance.now()
      const { startTime = '', completionTime = '', pauseSeconds = 0 } = await backUp()
      const commandSeconds = (performance.now() - commandStartMs) / 1_000
      const seconds = (Date.parse(completionTime) - Date.parse(startTime)) / 1_000
      await change()
      const handSeconds = Number(await on(byHand)) / 1e9
      collect.add('Flotilla', `${shape}: backup`, 's', seconds)
      collect.add('Flotilla', `${shape}: whole command`, 's', commandSeconds)
      collect.add('restic by hand', `${shape}: backup`, 's', handSeconds)
      collect.add('Flotilla', `${shape}: relative to restic by hand`, '×', seconds / handSeconds, atMost(2))
      collect.add('Flotilla', `${shape}: pause`, 's', pauseSeconds, atMost(3))
      // Keeps the files that only the manual run has read out of the next backup.
      await backUp()
    }
    for (let round = 0; round < countRounds(quick ? 1 : 3); round++)
      await compare('1% of the files', () => fill('block', `${megabytes / 100}MB`, '1MB'))
    await compare('1% of every file', () => on(CHANGE_EVERY_FILE))
    const [agent = 0] = await findProcesses(' agent', (await labNames(fleet.dataDir)).prefix)
    for (const count of [files, 10 * files]) {
      await fill('small', String(count * 100), '100')
      const peak = peakOf(() => residentMB(agent))
      await backUp()
      collect.add('Flotilla', `peak memory of the agent, ${count} new files`, 'MB', await peak.stop())
    }
    return { figures: collect.figures(), notes: ['backup: from the assignment to a machine until its result'] }
  },
}
