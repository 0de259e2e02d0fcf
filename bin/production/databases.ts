/** Recognizes common databases, to suggest how each is replicated. Pure. */
import { CLAIMS_ANNOTATION } from '../../crds/keys/backups.ts'
import type { Application } from './applications.ts'

interface Database {
  /** Matches the last part of an image's name. */
  readonly image: RegExp
  readonly port: number
  readonly advice: string
}

const runAsSet = (cluster: string): string =>
  `for failover, run ${cluster} as a StatefulSet with the annotation ${CLAIMS_ANNOTATION}=replicas`

const DATABASES: readonly Database[] = [
  {
    image: /^(postgres|postgresql|postgis|pgvector|timescaledb|patroni)$/,
    port: 5432,
    advice: 'for failover, see docs/guides/replicated-postgresql.md',
  },
  { image: /^(mysql|mariadb|percona)$/, port: 3306, advice: runAsSet('a Galera cluster') },
  { image: /^(redis|valkey)$/, port: 6379, advice: runAsSet('three members with Sentinel') },
  { image: /^(mongo|mongodb)$/, port: 27_017, advice: runAsSet('a MongoDB replica set') },
  { image: /^etcd$/, port: 2379, advice: runAsSet('three etcd members') },
]

/** The port identifies a Unit, and an image with a custom name. */
export function suggestReplication({ images, services }: Application): string | undefined {
  const names = images.map((image) => image.slice(image.lastIndexOf('/') + 1).split(/[:@]/)[0] ?? '')
  const ports = services.flatMap(({ spec }) => spec.ports ?? []).flatMap(({ port, targetPort }) => [port, targetPort])
  const byImage = DATABASES.find(({ image }) => names.some((name) => image.test(name)))
  return (byImage ?? DATABASES.find(({ port }) => ports.includes(port)))?.advice
}
