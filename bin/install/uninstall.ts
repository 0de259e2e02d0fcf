/** `flotilla uninstall`, which the removal of the package also runs. Keeps data and settings. */

import { existsSync } from 'node:fs'
import { rm } from 'node:fs/promises'
import { join } from 'node:path'
import { assessDeparture, type Departure } from '../../api-server/managed-etcd/departure.ts'
import { LABEL } from '../../crds/keys/containers.ts'
import { syncSystemDirectories } from '../../lib/os/host-flush.ts'
import { CONFIG_DIR, DATA_DIR, SERVERS_COPY } from '../../lib/os/installation.ts'
import { SERVER_RECORD_DIR, SERVER_RUN_DIR } from '../../lib/os/server-service.ts'
import { errorMessage } from '../../lib/util/errors.ts'
import { removeCompatUnits } from '../../node-agent/compat-units/generator.ts'
import { PROXY_SERVICE, RUN_DIRECTORY } from '../../node-agent/ingress/state.ts'
import { restoreDiskQueues } from '../../node-agent/machine/disk-queues.ts'
import { leaveNetwork } from '../../node-agent/network/teardown.ts'
import { removeAllPods } from '../../node-agent/pods/teardown.ts'
import { DEPARTURE_UNIT, ORDER_UNIT } from '../../node-agent/shutdown-units.ts'
import { openUnitDriver } from '../../node-agent/units/open.ts'
import { removeSlices } from '../../node-agent/units/systemd/slices.ts'
import type { CommandContext } from '../cli/client/session.ts'
import { createLog } from '../daemons/daemon.ts'
import { removeBackupDropIn } from './backups.ts'
import { isServiceInUse, removeServices, requireHost, systemctl } from './install.ts'

/** The package's prerm stops at this status and at no other, so that a broken installation can be removed. */
const EXIT_REFUSED = 75

/** Resolves with the exit status. */
export async function uninstall(context: CommandContext, isForced: boolean): Promise<number> {
  const { print, note } = context
  requireHost()
  const departure = isForced ? undefined : await checkMembership(context)
  if (departure) note(describeDeparture(departure))
  if (departure?.effect === 'loses quorum') return EXIT_REFUSED

  await removeServices(print)
  // These are transient, and may not exist.
  for (const unit of [DEPARTURE_UNIT, PROXY_SERVICE, ORDER_UNIT]) await systemctl('stop', unit).catch(() => undefined)
  for (const directory of [RUN_DIRECTORY, SERVER_RUN_DIR, SERVER_RECORD_DIR])
    await rm(directory, { recursive: true, force: true })
  await rm(SERVERS_COPY, { force: true })
  await removeCompatUnits()
  await removeBackupDropIn()
  await systemctl('daemon-reload')
  const hasRemovedPods = await removePods(context)
  await stopUnits(context)
  // Stopping the slice would kill the pods that could not be removed.
  if (hasRemovedPods) await removeSlices()
  await restoreDiskQueues().catch((error) =>
    note(`warning: the disks keep their I/O settings until the next boot: ${errorMessage(error)}`),
  )
  if (await leaveNetwork(DATA_DIR, print)) await print('fleet network: removed')
  await syncSystemDirectories()
  await print(`data and settings are kept in ${DATA_DIR} and ${CONFIG_DIR}`)
  return hasRemovedPods ? 0 : 1
}

/** Skips a server that is already uninstalled, so that apt proceeds after `--force`. */
async function checkMembership({ note }: CommandContext): Promise<Departure | undefined> {
  if (!(await isServiceInUse('server'))) return undefined
  try {
    return await assessDeparture(DATA_DIR)
  } catch (error) {
    note(`warning: etcd's quorum was not checked: ${errorMessage(error)}`)
    return undefined
  }
}

function describeDeparture({ member, effect }: Departure): string {
  const removal = `"flotilla machine remove NAME", or "flotilla etcd remove ${member}" if it is not a machine`
  switch (effect) {
    case 'loses quorum':
      return [
        `error: this host is the etcd member ${member}, and the other servers have no quorum without it`,
        'To keep the fleet, first restart or remove each server that "flotilla etcd status" lists as unreachable.',
        `Then remove this one with ${removal}.`,
        'To give up the whole fleet, run "flotilla uninstall --force" here; apt then removes the package.',
      ].join('\n')
    case 'keeps quorum':
      return `warning: this host stays an etcd member, and counts against the quorum until you run ${removal}`
    case 'last server':
      return "warning: this is the fleet's only server and etcd member; its machines cannot be managed without it"
    case 'unknown':
      return `warning: no etcd member responds, so the quorum was not checked; this host may still be the member ${member}`
  }
}

/** A failure must not keep the units and the network in place. Resolves with whether it succeeded. */
async function removePods({ print, note }: CommandContext): Promise<boolean> {
  if (!existsSync(join(DATA_DIR, 'agent'))) return true
  try {
    if ((await removeAllPods()) > 0) await print('pods: removed')
    return true
  } catch (error) {
    note(`error: pods may still run: ${errorMessage(error)}`)
    note(`once Docker runs, remove them with: docker rm --force $(docker ps -aq --filter label=${LABEL.uid})`)
    return false
  }
}

async function stopUnits({ print }: CommandContext): Promise<void> {
  if (!existsSync(join(DATA_DIR, 'agent/units'))) return
  const { driver } = await openUnitDriver({ kind: 'system', dataDir: DATA_DIR, log: createLog('warn', 'uninstall') })
  await driver.close({ stopUnits: true })
  await print('fleet units: stopped')
}
