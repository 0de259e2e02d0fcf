/** Creates the README's fleet, and deploys the applications, the backups and a receiver with the manual's commands. */
import { join } from 'node:path'
import { buildSiteImages, deployAsTenant, maintainName } from '../../faults/failover/site/setup.ts'
import type { Knot } from '../../integration/acme/knot.ts'
import { startRestServer } from '../../support/backups/backup-repository.ts'
import { writeFiles } from '../../support/compose/compose.ts'
import { startReceiver } from '../../support/network/receiver.ts'
import { BUSYBOX } from '../fleet.ts'
import { PROJECT, PROJECT_LABEL } from './applications.ts'
import { findPostgresql } from './backups.ts'
import type { Notification } from './evidence.ts'
import { composeUp } from './kinds/compose.ts'
import { applyPolicyCommand } from './kinds/data.ts'
import { applyCommand, applyLedgerCommand } from './kinds/deployments.ts'
import { expectMembers } from './kinds/machines.ts'
import { databaseManifest, IMAGES, updatePolicyManifest, WEB_DOCKERFILE } from './manifests.ts'
import type { Operator } from './operator.ts'
import { TENANT_KUBECONFIG } from './tenant.ts'

type Defer = (cleanup: () => Promise<unknown>) => void

const SERVER_COUNT = 3
const PROGRAMS = join(import.meta.dirname, 'programs')

export async function installFleet(operator: Operator): Promise<void> {
  const { fleet, evidence } = operator.run
  await fleet.read(`${PROGRAMS}/build-files.sh ${BUSYBOX} ${findPostgresql()}`)
  const [hosts] = await Promise.all([
    Promise.all(Array.from({ length: SERVER_COUNT }, () => fleet.createHost())),
    fleet.power.hosts.providePackage(),
  ])
  const targets = hosts.map((host) => `root@${host}`).join(' ')
  const command = await operator.achieve(
    `flotilla machine init --lease-duration ${evidence.leaseMs / 1_000}s ${targets}`,
  )
  for (const host of hosts) fleet.members.set(host, 'server')
  await expectMembers(operator, command)
}

/** Builds on the workstation, and returns the names. */
async function buildImages({ run: { fleet } }: Operator): Promise<string[]> {
  for (const [name, image] of Object.entries(IMAGES))
    await fleet.read(`docker import --change 'ENV PATH=/bin' ${name}.tar ${image}`)
  return [...Object.values(IMAGES), ...(await buildSiteImages(fleet.docker))]
}

async function deployProject(operator: Operator): Promise<void> {
  const { fleet, versions } = operator.run
  await fleet.power.kubectl(`create namespace ${PROJECT}`)
  await fleet.power.kubectl(`label namespace ${PROJECT} ${PROJECT_LABEL}`)
  await operator.achieve(`flotilla user create tenant --role edit -n ${PROJECT} >${TENANT_KUBECONFIG}`)
  writeFiles(fleet.hosts.directory, { 'web/Dockerfile': WEB_DOCKERFILE })
  await composeUp(operator, versions.web)
}

async function deployShop(operator: Operator, knot: Knot): Promise<void> {
  const { fleet, clients } = operator.run
  await maintainName(fleet.power, knot)
  await deployAsTenant(fleet.power)
  await operator.persist(() => clients.createShopTable())
}

export async function deployApplications(operator: Operator, knot: Knot): Promise<void> {
  const { run } = operator
  const { fleet } = run
  const images = await buildImages(operator)
  await operator.achieve(`docker save ${images.join(' ')} | flotilla image load -`)
  const files = [
    'manifests/examples/site.yaml',
    fleet.write('db.json', databaseManifest()),
    fleet.write('updates.json', updatePolicyManifest()),
  ]
  await operator.achieve(`flotilla apply -f ${files.join(' -f ')}`)
  await operator.achieve(applyLedgerCommand(run))
  await operator.achieve(`${applyCommand(run, 'slow', run.versions.slow)} --wait --min-ready 0s`)
  await Promise.all([deployProject(operator), deployShop(operator, knot)])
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
