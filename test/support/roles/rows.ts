/** The role that each writing command needs, grouped by the fleet that it takes to succeed. A group runs in order. */

import { rm } from 'node:fs/promises'
import { setTimeout as delay } from 'node:timers/promises'
import { DataCopy, Machine, Secret, UpdatePolicy } from '../../../crds/index.ts'
import type { Kind } from '../../../crds/kind/kind.ts'
import { TOKEN_NAMESPACE } from '../../../lib/domain/access/bootstrap-token.ts'
import {
  deployment,
  inNamespace,
  listOf,
  manifest,
  podSpec,
  service,
  serviceUnit,
} from '../objects/workload-objects.ts'
import { until } from '../until.ts'
import { NAMESPACE, type Row, type Step } from './table.ts'

const FLOTILLA = 'flotilla.dev/v1'
const TIME = '2026-01-01T00:00:00Z'
const WEB = 'deployment/web-{n} -n shop'
const web = inNamespace(NAMESPACE, deployment('web-{n}', podSpec(), { replicas: 2 }))
const idleWeb = inNamespace(NAMESPACE, deployment('web-{n}', podSpec(), { replicas: 0 }))
const webService = inNamespace(NAMESPACE, service('web-{n}'))
const machine = manifest(FLOTILLA, 'Machine', 'host-{n}', {})
/** Each role starts it in turn, which would exceed the default start limit. */
const unit = (name: string) =>
  serviceUnit(name, 'ExecStart=/bin/sleep infinity\nExecReload=/bin/true\n[Unit]\nStartLimitBurst=1000')
const application = listOf([web, webService])
const applicationWithUnit = listOf([web, unit('job-{n}.service')])

function setStatus(kind: Kind, name: string, status: object): Step {
  const scope = kind.scope === 'Namespaced' ? { namespace: NAMESPACE } : {}
  return (admin) => admin.patch(kind, name, { ...scope, type: 'merge', subresource: 'status', body: { status } })
}

const release = { version: '2.0.0', url: 'https://releases.invalid/2.raucb', sha256: '0'.repeat(64) }
const awaiting = { approval: 'second-stage', message: 'the second stage' }
const NEW_POLICY: readonly Step[] = [
  'delete updatepolicy default --ignore-not-found',
  [manifest(FLOTILLA, 'UpdatePolicy', 'default', { spec: { release } })],
]
const ROLLOUT: readonly Step[] = [...NEW_POLICY, setStatus(UpdatePolicy, 'default', { awaiting })]
const BOOTED_MACHINE: readonly Step[] = [
  'delete machine booted --ignore-not-found',
  [manifest(FLOTILLA, 'Machine', 'booted', {})],
  setStatus(Machine, 'booted', { bootID: 'first' }),
]
const owner = { kind: 'PersistentVolumeClaim', namespace: NAMESPACE, name: 'data' }
const copy = manifest(FLOTILLA, 'DataCopy', 'data', { spec: { owner, machineName: 'booted', volumeName: 'data' } })
const rollBackCopy: Step = async (admin) => {
  const report = { state: 'Present', rollback: { detectionTime: new Date().toISOString() } }
  const body = { status: { role: 'Current', state: 'Present', report } }
  await admin.patch(DataCopy, 'data', { namespace: NAMESPACE, type: 'merge', subresource: 'status', body })
}
const createJoinToken: Step = (admin) => {
  const metadata = { name: 'bootstrap-token-abcdef', namespace: TOKEN_NAMESPACE }
  const stringData = { 'token-id': 'abcdef', 'token-secret': '0'.repeat(16) }
  return admin.create(Secret, { metadata, type: 'bootstrap.kubernetes.io/token', stringData })
}
const image = manifest(FLOTILLA, 'LoadedImage', 'app-{n}', {
  spec: { reference: 'app:{n}', id: `sha256:${'0'.repeat(64)}`, sizeBytes: 1, loadedAt: TIME },
})
const ingressClass = manifest('networking.k8s.io/v1', 'IngressClass', 'flotilla', {
  spec: { controller: 'flotilla.dev/ingress' },
})
const START_ROTATION: readonly Step[] = ['ca rotate', { everyUser: 'version' }]
const ZONE = 'acme zone set {n}.example --namespaces shop'

/** They need only the API server. Without controllers, nothing contacts the hosts that they name. */
export const OBJECT_ROWS: readonly Row[] = [
  { command: 'apply -f -', stdin: application, needs: 'tenant', result: WEB },
  { command: 'apply -f -', stdin: applicationWithUnit, needs: 'edit' },
  { command: 'delete -f -', stdin: application, needs: 'tenant', prepare: [[web, webService]] },
  {
    command: 'delete -f - --wait=false',
    stdin: applicationWithUnit,
    needs: 'edit',
    prepare: [[web, unit('job-{n}.service')]],
  },
  { command: `set application ${WEB} --cpu 10m --max-unavailable 1`, needs: 'tenant', prepare: [[web]], result: WEB },
  { command: `set requests ${WEB} --cpu 10m --memory 16Mi`, needs: 'tenant', prepare: [[web]], result: WEB },
  { command: `set limits ${WEB} --memory 64Mi`, needs: 'tenant', prepare: [[web]], result: WEB },
  { command: `set probe ${WEB} --port 80`, needs: 'tenant', prepare: [[web]], result: WEB },
  { command: `set replicas ${WEB} 3`, needs: 'tenant', prepare: [[web]], result: WEB },
  { command: `set spread ${WEB}`, needs: 'tenant', prepare: [[web]], result: WEB },
  { command: `set budget ${WEB}`, needs: 'tenant', prepare: [[web]], result: 'pdb/web-{n} -n shop' },
  { command: `undo ${WEB}`, needs: 'tenant', prepare: [[web], `set probe ${WEB} --port 80`], result: WEB },
  { command: 'set isolation shop', needs: 'cluster-admin' },
  { command: 'set failover job-{n}.service none', needs: 'edit', prepare: [[unit('job-{n}.service')]] },
  { command: 'ingress add-class class-{n}', needs: 'cluster-admin', prepare: [[ingressClass]] },
  { command: 'ingress trust --forwarded-headers 192.0.2.1', needs: 'cluster-admin' },
  {
    command: 'acme enable --directory https://ca.invalid/ --eab-key-id a --eab-key-file -',
    stdin: 'a'.repeat(40),
    needs: 'cluster-admin',
  },
  {
    command: `expose ${WEB} --host {n}.example --port 80`,
    needs: 'tenant',
    prepare: [[web]],
    result: 'ingress/web-{n} -n shop',
  },
  {
    command: `${ZONE} --cloudflare --cloudflare-api https://dns.invalid/ --key-file -`,
    stdin: 'a'.repeat(40),
    needs: 'cluster-admin',
  },
  { command: 'acme zone remove {n}.example', needs: 'cluster-admin', prepare: [`${ZONE} --delegated`] },
  { command: 'acme disable', needs: 'cluster-admin' },
  { command: 'network set vxlan --no-wait', needs: 'admin', prepare: ['network set host-gw --no-wait'] },
  { command: 'cordon host-{n}', needs: 'admin', prepare: [[machine]], result: 'machine/host-{n}' },
  { command: 'uncordon host-{n}', needs: 'admin', prepare: [[machine], 'cordon host-{n}'], result: 'machine/host-{n}' },
  { command: 'update window 02:00', needs: 'admin', prepare: NEW_POLICY, result: 'updatepolicy/default' },
  { command: 'update pause', needs: 'admin', prepare: NEW_POLICY, result: 'updatepolicy/default' },
  { command: 'update resume', needs: 'admin', prepare: ['update pause'], result: 'updatepolicy/default' },
  { command: 'update approve', needs: 'admin', prepare: ROLLOUT, result: 'updatepolicy/default' },
  { command: 'update rollback', needs: 'admin', prepare: ROLLOUT, result: 'updatepolicy/default' },
  { command: 'reboot booted', needs: 'admin', prepare: BOOTED_MACHINE, result: 'machine/booted' },
  {
    command: 'volume accept pvc/data -n shop',
    needs: 'tenant',
    prepare: [[inNamespace(NAMESPACE, copy)], rollBackCopy],
  },
  { command: 'legacy-clients deny', needs: 'cluster-admin' },
  { command: 'legacy-clients allow', needs: 'cluster-admin' },
  { command: 'fleet-socket enable', needs: 'cluster-admin' },
  { command: 'fleet-socket disable', needs: 'cluster-admin' },
  { command: 'token create', needs: 'edit' },
  { command: 'token delete abcdef', needs: 'edit', prepare: [createJoinToken] },
  { command: 'user create user-{n} --role view', needs: 'cluster-admin' },
  { command: 'user create user-{n} --role view -n shop', needs: 'cluster-admin' },
  { command: 'user remove user-{n}', needs: 'edit', prepare: ['user create user-{n} --role view -n shop'] },
  { command: 'user rotate user-{n}', needs: 'cluster-admin', prepare: ['user create user-{n} --role view -n shop'] },
  { command: 'backup {out}/{n}', needs: 'cluster-admin' },
  { command: 'secrets rotate', needs: 'cluster-admin' },
  { command: 'ca rotate', needs: 'edit', prepare: [...START_ROTATION, 'ca finish --force'] },
  { command: 'ca finish --force', needs: 'edit', prepare: START_ROTATION },
]

const CLAIM = 'pvc/data-{n} -n shop'
const IMPORT = `volume import ${CLAIM} --from {source} --machine m1`
const MOVE = `volume move ${CLAIM} --to m2`
const RESET = `volume reset ${CLAIM}`
const ADD_RECEIVER = 'notify add chat-{n} --url {receiver}'
const ADD_NAME = 'ingress dns add {n}.shop.test --cloudflare-api {cloudflare} --key-file {token}'

/** They need the controllers, the machine m1, a notification `{receiver}`, and `{cloudflare}` with a `{token}` file. */
export const MACHINE_ROWS: readonly Row[] = [
  { command: 'apply -f - --atomic --min-ready 0s', stdin: listOf([idleWeb]), needs: 'tenant' },
  { command: `restart ${WEB}`, needs: 'tenant', prepare: [[idleWeb]] },
  { command: 'start job.service', needs: 'edit', prepare: [[unit('job.service')], 'unload job.service'] },
  { command: 'restart job.service', needs: 'edit' },
  { command: 'reload job.service', needs: 'edit' },
  { command: 'kill -s CONT job.service', needs: 'edit' },
  { command: 'exec unit/job.service -- true', needs: 'edit' },
  { command: 'exec machine/m1 -- true', needs: 'admin' },
  { command: 'stop job.service', needs: 'edit', prepare: ['start job.service'] },
  { command: 'load job.service', needs: 'edit', prepare: ['unload job.service'] },
  { command: 'unload job.service', needs: 'edit', prepare: ['load job.service'] },
  { command: 'image remove app:{n}', needs: 'admin', prepare: [[image]] },
  { command: ADD_RECEIVER, needs: 'admin' },
  { command: 'notify test chat-{n}', needs: 'admin', prepare: [ADD_RECEIVER] },
  { command: 'notify remove chat-{n}', needs: 'admin', prepare: [ADD_RECEIVER] },
  { command: 'ingress dns set-address m1 203.0.113.1', needs: 'admin' },
  { command: ADD_NAME, needs: 'admin' },
  { command: 'ingress dns remove {n}.shop.test', needs: 'admin', prepare: [ADD_NAME] },
  { command: 'drain m1 --move-volumes', needs: 'admin', prepare: ['uncordon m1'] },
  { command: 'machine remove host-{n} --force', needs: 'admin', prepare: [[machine]] },
]

const PROJECT = '-f {project} -n shop'

/** They need the controllers, and the Compose file `{project}` with the service web. */
export const COMPOSE_ROWS: readonly Row[] = [
  {
    command: `apply ${PROJECT}`,
    needs: 'tenant',
    prepare: [`delete ${PROJECT} --volumes --ignore-not-found`],
    result: 'statefulset/web -n shop',
    // Only an administrator labels the Namespace. A project that depends on that label is refused without it.
    optionalResource: 'namespaces',
  },
  { command: `delete ${PROJECT} --volumes`, needs: 'tenant', prepare: [`apply ${PROJECT}`], prints: /"web" deleted/ },
]

export const COMPOSE = 'compose -f {project} -p shop'
const UP = `${COMPOSE} up -d`

/** They need a machine that runs pods, the Compose file `{project}` with the service web, and a `{change}` to it. */
export const CONTAINER_ROWS: readonly Row[] = [
  { command: UP, needs: 'tenant', prepare: [`${COMPOSE} down`], optionalResource: 'namespaces' },
  { command: `${COMPOSE} exec web true`, needs: 'tenant' },
  { command: `${COMPOSE} run web true`, needs: 'tenant' },
  { command: `${COMPOSE} restart`, needs: 'tenant' },
  { command: `${COMPOSE} stop`, needs: 'tenant', prepare: [`${COMPOSE} start`] },
  { command: `${COMPOSE} start`, needs: 'tenant', prepare: [`${COMPOSE} stop`] },
  { command: `${COMPOSE} scale web=2`, needs: 'tenant', prepare: [`${COMPOSE} scale web=1`] },
  { command: `${COMPOSE} pull`, needs: 'tenant' },
  { command: `${COMPOSE} rollback`, needs: 'tenant', prepare: [UP, `${COMPOSE} -f {change} up -d`] },
  { command: `${COMPOSE} down`, needs: 'tenant', prepare: [UP] },
]

const BACK_UP = `volume backup ${CLAIM}`
/** The agent notices the loss only at its next check. */
const loseData: Step = async (admin, expand) => {
  const findDirectory = async (): Promise<string | undefined> => {
    const { items } = await admin.list(DataCopy, { namespace: NAMESPACE })
    const current = items.find(
      ({ spec, status }) => spec.owner.name === expand('data-{n}') && status?.role === 'Current',
    )
    return current?.status?.report?.paths?.[0]
  }
  await rm(await until(findDirectory, { what: 'the report of the copy' }), { recursive: true })
}
const backupPolicy = manifest(FLOTILLA, 'BackupPolicy', 'policy-{n}', { spec: { units: {} } })
const unitSet = serviceUnit('set-{n}@.service', 'ExecStart=/bin/sleep infinity', {
  replicas: 2,
  resources: { requests: { cpu: '200m' } },
})
const UNBALANCE: readonly Step[] = [
  'delete units --all --ignore-not-found',
  'cordon m2',
  [unitSet],
  'start set-{n}@.service',
  'uncordon m2',
]

/** They need the machines m1 and m2, and the options for a backup `{repository}`. */
export const DATA_ROWS: readonly Row[] = [
  { command: 'rebalance', needs: 'admin', prepare: UNBALANCE },
  { command: IMPORT, needs: 'tenant' },
  { command: `volume export ${CLAIM} --to {out}/{n}.tar`, needs: 'tenant', prepare: [IMPORT] },
  { command: `volume files ${CLAIM}`, needs: 'tenant', prepare: [IMPORT] },
  { command: `volume delete-files ${CLAIM} *`, needs: 'tenant', prepare: [IMPORT] },
  { command: MOVE, needs: 'tenant', prepare: [IMPORT] },
  { command: RESET, needs: 'tenant', prepare: [IMPORT] },
  { command: `volume revert ${CLAIM}`, needs: 'tenant', prepare: [IMPORT, RESET] },
  { command: `volume discard ${CLAIM}`, needs: 'tenant', prepare: [IMPORT, MOVE] },
  { command: 'backups enable {repository} --no-default-policy', needs: 'cluster-admin' },
  { command: BACK_UP, needs: 'tenant', prepare: [IMPORT] },
  { command: `volume check ${CLAIM} --files-only`, needs: 'tenant', prepare: [IMPORT, BACK_UP] },
  { command: `volume restore ${CLAIM}`, needs: 'tenant', prepare: [IMPORT, BACK_UP] },
  {
    command: 'volume restore --all -n shop',
    needs: 'edit',
    prepare: [IMPORT, BACK_UP, loseData],
    prints: /^1 restored/m,
  },
  { command: 'volume schedule policy-{n} --backups @yearly', needs: 'admin', prepare: [[backupPolicy]] },
  // The retention after the backups above may have locked the repository.
  { command: 'backups restic snapshots --no-lock', needs: 'edit' },
  { command: 'backups rotate-key', needs: 'cluster-admin' },
  { command: 'backups disable', needs: 'cluster-admin' },
]

/** etcd refuses to change its members for this long after one has connected, and does not report that state. */
const ETCD_SETTLE_MS = 5_000

/** They need the installed server a, a fresh `$HOST` for each role, an image `{archive}` and a `{package}` of another build. */
export const HOST_ROWS: readonly Row[] = [
  { command: 'image load {archive}', needs: 'admin', prepare: ['image load {archive}', 'image remove app:1'] },
  { command: 'image load {archive} -n shop', needs: 'tenant' },
  { command: 'image remove app:1 -n shop', needs: 'tenant', prepare: ['image load {archive} -n shop'] },
  { command: 'machine live-restore', needs: 'admin' },
  { command: 'machine auto-updates', needs: 'admin' },
  { command: 'ingress exclude a', needs: 'admin', prepare: ['ingress include a'] },
  { command: 'ingress include a', needs: 'admin', prepare: ['ingress exclude a'] },
  { command: 'etcd defrag', needs: 'cluster-admin' },
  { command: 'etcd disarm', needs: 'cluster-admin' },
  { command: 'upgrade {package} --soak 2s', needs: 'cluster-admin' },
  { command: 'machine add --server root@$HOST --lease-duration 2m --package {package}', needs: 'admin' },
  { command: 'etcd remove $(member_of $HOST)', needs: 'admin', prepare: [() => delay(ETCD_SETTLE_MS)] },
]

/** The writing commands without a row, by the reason. */
export const WITHOUT_ROW: Readonly<Record<string, readonly string[]>> = {
  'runs a component, with the credentials of that component': ['up', 'server', 'controllers', 'agent', 'dns'],
  'only relays the requests of a browser': ['console'],
  'creates a fleet, which has no users yet': ['machine init', 'bootstrap', 'install server'],
  "uses a join token or the host's own credentials": ['join', 'install agent', 'cloud-config apply', 'uninstall'],
  'uses the etcd v2 API without a kubeconfig': ['lock', 'elect', 'discovery new'],
  'changes only local files and processes': [
    ...['down', 'restore', 'install cloud-config', 'cloud-config network', 'update init', 'update example'],
    ...['os build', 'os run', 'os install', 'os publish'],
  ],
}
