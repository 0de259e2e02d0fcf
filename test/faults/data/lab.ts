/** A lab fleet with a backup repository, for the tests of backups, restores and moves. */
import * as assert from 'uvu/assert'
import { BackupPolicy, Namespace } from '../../../crds/index.ts'
import { startRestServer } from '../../support/backups/backup-repository.ts'
import { buildClaimPod, claimWorkloads, IDLE } from '../../support/lab/claim-workloads.ts'
import { type LabFleet, startLabFleet } from '../../support/lab/lab-fleet.ts'
import { flotilla } from '../../support/processes/product.ts'
import type { Requirement } from '../../support/requirements.ts'
import { tempDir } from '../../support/temp-dir.ts'

export const DATA_REQUIREMENTS: readonly Requirement[] = [
  'lab',
  'nftables',
  'docker',
  'kubectl',
  'restic',
  'rclone',
  'rsync',
]
export const SLOW = { timeoutMs: 120_000 }

export type BackupLab = Awaited<ReturnType<typeof startBackupLab>>

export const otherMachine = (machine: string) => (machine === 'm1' ? 'm2' : 'm1')

export function commandsAs({ kubeconfig }: { readonly kubeconfig: string }) {
  /** Runs `flotilla`. `command` is split at spaces, and `rest` is appended as it is. */
  const attempt = (command: string, ...rest: string[]) =>
    flotilla([...command.split(' '), ...rest], { kubeconfig, ...SLOW })
  /** Like `attempt`, but expects success and returns both output streams. */
  const run = async (command: string, ...rest: string[]) => {
    const { code, stdout, stderr } = await attempt(command, ...rest)
    assert.is(code, 0, `${command}: ${stdout}${stderr}`)
    return stdout + stderr
  }
  return { attempt, run }
}

/** The default policy is suspended, so that a volume has only the backups that its test takes or schedules. */
export async function startBackupLab(machineCount = 2, flags: readonly string[] = ['--lease-duration', '30s']) {
  const fleet = await startLabFleet(machineCount, flags)
  const { admin } = fleet.product
  const hostAddress = await fleet.on('m1', "getent hosts up.flotilla.internal | cut -d' ' -f1")
  const storageDirectory = tempDir()
  const storage = await startRestServer(hostAddress, storageDirectory)

  const { attempt, run } = commandsAs(fleet.product)

  await admin.create(BackupPolicy, { metadata: { name: 'default' }, spec: { claims: {}, units: {}, suspend: true } })
  await run('volume enable-backups', ...storage.flags)
  return {
    ...fleet,
    admin,
    hostAddress,
    storage,
    repositoryDirectory: `${storageDirectory}/fleet`,
    attempt,
    run,
    /** Returns the snapshot's ID. */
    backUp: async (volume: string) => /snapshot (\w+)/.exec(await run(`volume backup ${volume}`))?.[1] ?? '',
    startApplication: (namespace: string, claims: readonly string[] = ['data'], script = IDLE) =>
      startApplication(fleet, namespace, claims, script),
    [Symbol.asyncDispose]: async () => {
      await fleet[Symbol.asyncDispose]()
      await storage[Symbol.asyncDispose]()
    },
  }
}

/** Creates a namespace with the StatefulSet `app`, whose pod `app-0` mounts each claim at `/NAME`. */
async function startApplication(fleet: LabFleet, namespace: string, claims: readonly string[], script: string) {
  const { admin } = fleet.product
  const workloads = claimWorkloads(admin, namespace)
  await admin.create(Namespace, { metadata: { name: namespace } })
  for (const claim of claims) await workloads.createClaim(claim)
  await workloads.createSet('app', buildClaimPod(script, claims))
  const pod = await workloads.readyPod('app-0')
  return {
    ...workloads,
    pod,
    machine: pod.spec.nodeName ?? '',
    /** Runs a script in the pod, once it is ready. */
    exec: async (command: string) => {
      await workloads.readyPod('app-0')
      const shell = ['/usr/bin/bash', '-ec', `export PATH=/usr/bin; ${command}`]
      return (await fleet.kubectl('exec', '-n', namespace, 'app-0', '--', ...shell)).trim()
    },
    /** Runs a script in a claim's directory, on its machine. */
    inVolume: async (command: string, claim = 'data') => {
      const { machine, path } = await workloads.locate(claim)
      return fleet.on(machine, `(cd ${path} || exit; ${command})`)
    },
  }
}
