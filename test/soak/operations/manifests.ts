/** The manifests of the operations test. The programs in them come from the directory `programs`. */
import { buildService, buildUnitServers, toManifest } from '../../support/availability/workloads.ts'
import { pathTo, ruleOf } from '../../support/ingress/objects.ts'
import { hostNameOf, PORTS, PROJECT, type SubjectName } from './applications.ts'

export const IMAGES = { db: 'soak-db:1', web: 'soak-web:1' } as const
export const NOBODY = 65_534
/** The version of an application that never becomes ready. */
export const BROKEN = 'broken'
const SERVE = '/opt/soak/serve.sh'

function flotillaObject(kind: string, name: string, spec: object, labels = {}): object {
  return { apiVersion: 'flotilla.dev/v1', kind, metadata: { name, labels }, spec }
}

export function buildRoute(name: SubjectName): object[] {
  const ports = [{ port: 80, targetPort: PORTS[name] }]
  const rules = [ruleOf(hostNameOf(name), pathTo(name))]
  return [
    { ...buildService(name), spec: { selector: { app: name }, ports } },
    { apiVersion: 'networking.k8s.io/v1', kind: 'Ingress', metadata: { name }, spec: { rules } },
  ]
}

function buildProbe(name: SubjectName): object {
  return { httpGet: { path: `/cgi-bin/${name}?health`, port: PORTS[name] }, periodSeconds: 2, timeoutSeconds: 10 }
}

/** PostgreSQL on two claims, with a sidecar that serves its rows. */
export function databaseManifest(): string {
  const labels = { app: 'db' }
  const claimNames = ['data', 'wal']
  const socket = { name: 'socket', mountPath: '/tmp' }
  const claimMounts = claimNames.map((name) => ({ name, mountPath: `/${name}` }))
  const containers = [
    { name: 'postgres', image: IMAGES.db, command: ['/opt/soak/postgres.sh'], volumeMounts: [socket, ...claimMounts] },
    {
      name: 'http',
      image: IMAGES.db,
      command: [SERVE, String(PORTS.db)],
      volumeMounts: [socket],
      readinessProbe: buildProbe('db'),
    },
  ]
  const pod = { securityContext: { runAsUser: NOBODY }, containers, volumes: [{ name: 'socket', emptyDir: {} }] }
  const claimSpec = { accessModes: ['ReadWriteOnce'], resources: { requests: { storage: '1Gi' } } }
  const spec = {
    serviceName: 'db',
    selector: { matchLabels: labels },
    template: { metadata: { labels }, spec: pod },
    volumeClaimTemplates: claimNames.map((name) => ({ metadata: { name }, spec: claimSpec })),
  }
  return toManifest([
    { apiVersion: 'apps/v1', kind: 'StatefulSet', metadata: { name: 'db' }, spec },
    ...buildRoute('db'),
  ])
}

/** A Unit with SQLite state. The broken one crashes at its start. */
export function ledgerManifest(failover: 'none' | 'reschedule', isBroken = false): string {
  const schema = 'pragma journal_mode=wal; create table if not exists rows (id integer primary key, body blob)'
  const content = `[Service]
StateDirectory=ledger
ExecStartPre=/usr/bin/sqlite3 /var/lib/ledger/rows.db "${schema}"
ExecStart=${isBroken ? '/bin/false' : `${SERVE} ${PORTS.ledger}`}
Restart=always
RestartSec=3
`
  const spec = {
    content,
    failover,
    ports: [{ port: PORTS.ledger }],
    readinessProbe: buildProbe('ledger'),
  }
  const unit = flotillaObject('Unit', 'ledger.service', spec, { app: 'ledger' })
  return toManifest([unit, ...buildRoute('ledger')])
}

/** A replicated Unit that responds with 503 during its first seconds. */
export function slowManifest(version: string, hasProbe: boolean): string {
  const spec = { placement: { maxPerMachine: 1 }, ...(!hasProbe && { readinessProbe: undefined }) }
  return toManifest([buildUnitServers({ name: 'slow', version, spec }), ...buildRoute('slow')])
}

export const WEB_DOCKERFILE = `FROM ${IMAGES.web}
ARG VERSION
ENV VERSION=$VERSION
`

/** A replicated service that is built with the version, and one with a volume. */
export function composeFile(version: string): string {
  const service = (name: SubjectName) => ({
    command: [SERVE, String(PORTS[name])],
    restart: 'always',
    'x-flotilla': { host: hostNameOf(name), port: PORTS[name] },
  })
  const test = ['CMD', 'wget', '-qO', '/dev/null', `http://127.0.0.1:${PORTS.web}/`]
  const services = {
    web: {
      ...service('web'),
      build: { context: 'web', args: { VERSION: version } },
      deploy: { replicas: 2 },
      healthcheck: { test, interval: '5s', timeout: '20s' },
    },
    notes: { ...service('notes'), image: IMAGES.web, volumes: ['notes:/data'] },
  }
  return JSON.stringify({ name: PROJECT, services, volumes: { notes: {} } })
}

export function backupPolicyManifest(spec: object): string {
  return toManifest([flotillaObject('BackupPolicy', 'default', { claims: {}, units: {}, ...spec })])
}

export function updatePolicyManifest(): string {
  return toManifest([flotillaObject('UpdatePolicy', 'default', { soak: '2s' })])
}
