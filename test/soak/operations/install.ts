/** Creates the README's fleet, and deploys the applications, the backups and a receiver with the manual's commands. */
import { join } from 'node:path'
import { startRestServer } from '../../support/backups/backup-repository.ts'
import { startReceiver } from '../../support/network/receiver.ts'
import { BUSYBOX } from '../fleet.ts'
import { DEPLOYED } from './applications.ts'
import { findPostgresql } from './backups.ts'
import type { Notification } from './evidence.ts'
import { applyPolicyCommand } from './kinds/data.ts'
import { applyCommand, applyLedgerCommand } from './kinds/deployments.ts'
import { expectMembers } from './kinds/machines.ts'
import { databaseManifest, IMAGES, updatePolicyManifest } from './manifests.ts'
import type { Operator } from './operator.ts'

type Defer = (cleanup: () => Promise<unknown>) => void

const SERVER_COUNT = 3
const PROGRAMS = join(import.meta.dirname, 'programs')

export async function installFleet(operator: Operator): Promise<void> {
  const { fleet, evidence } = operator.run
  await fleet.read(`${PROGRAMS}/build-files.sh ${BUSYBOX} ${findPostgresql()}`)
  const [hosts] = await Promise.all([
    Promise.all(Array.from({ length: SERVER_COUNT }, () => fleet.createHost())),
    fleet.read('FAST=1 NODE_LICENSE=LICENSE bash bin/scripts/package.sh'),
  ])
  const targets = hosts.map((host) => `root@${host}`).join(' ')
  const command = await operator.achieve(
    `flotilla machine init --lease-duration ${evidence.leaseMs / 1_000}s ${targets}`,
  )
  for (const host of hosts) fleet.members.set(host, 'server')
  await expectMembers(operator, command)
}

export async function deployApplications(operator: Operator): Promise<void> {
  const { run } = operator
  const { fleet } = run
  // The first host stands in for the workstation's Docker.
  const docker = 'ssh root@host1 docker'
  for (const [name, image] of Object.entries(IMAGES))
    await fleet.read(`${docker} import --change "'ENV PATH=/bin'" - ${image} <${name}.tar`)
  await operator.achieve(`${docker} save ${Object.values(IMAGES).join(' ')} | flotilla image load -`)
  const files = [
    'manifests/examples/site.yaml',
    fleet.write('db.json', databaseManifest()),
    fleet.write('updates.json', updatePolicyManifest()),
  ]
  await operator.achieve(`flotilla apply -f ${files.join(' -f ')}`)
  await operator.achieve(applyLedgerCommand(run))
  for (const name of DEPLOYED)
    await operator.achieve(`${applyCommand(run, name, run.versions[name])} --wait --min-ready 0s`)
}

/** The repository and the receiver listen on the test's own address in the hosts' network. */
export async function protectApplications(operator: Operator, defer: Defer): Promise<void> {
  const { fleet, evidence } = operator.run
  const { hostAddress } = fleet.hosts.lab
  const storage = await startRestServer(hostAddress)
  defer(async () => storage[Symbol.asyncDispose]())
  await operator.achieve(applyPolicyCommand(operator.run))
  await operator.achieve(`flotilla backups enable ${storage.flags.join(' ')}`)

  const receiver = await startReceiver(hostAddress)
  defer(receiver.close)
  receiver.respond = (response, body) => {
    const { type, id, object, text, undo } = JSON.parse(body) as Notification
    evidence.notifications.push({ atMs: Date.now(), type, id, object, text, undo })
    operator.run.report(`  received: ${text.split('\n')[0]}`)
    response.end()
  }
  await operator.achieve(`flotilla notify add test --url ${receiver.url} --after ${evidence.notifyAfterMs / 1_000}s`)
  await operator.achieve('flotilla notify test test')
}
