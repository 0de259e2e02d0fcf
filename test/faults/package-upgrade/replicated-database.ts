/** The replicated PostgreSQL of an earlier release's example, and a pod that keeps writing to it. */
import { copyFileSync } from 'node:fs'
import { join } from 'node:path'
import * as assert from 'uvu/assert'
import { extractCommit } from '../../support/builds/commit-tree.ts'
import type { ReleaseVersion } from '../../support/builds/packages.ts'
import { startUserDocker } from '../../support/compose/compose.ts'
import { RELEASE_COMMITS } from '../../support/requirements.ts'
import { until } from '../../support/until.ts'
import { buildPatroniImage } from '../guides/images.ts'
import type { UpgradeHosts } from './hosts.ts'
import { assertNoneMissing } from './load.ts'
import { ROLLOUT_TIMEOUT_MS } from './rollout.ts'

const SLOW = { timeoutMs: ROLLOUT_TIMEOUT_MS }
const IMAGE = 'patroni:1'
/** One client stays connected, and the other connects for each row. Both print the rows that were committed. */
const CLIENTS = ['session', 'connection'] as const
const WRITE_ROWS = `insert_row() { echo "INSERT INTO writes VALUES ('$1') RETURNING name;"; }
trap 'exit 0' TERM
exec 2>&1
while sleep 0.1; do ((++row)); insert_row session-$row; done | psql -qAt &
while sleep 0.3; do ((++row)); insert_row connection-$row | psql -qAt; done &
wait`
const WRITER = {
  apiVersion: 'v1',
  kind: 'Pod',
  metadata: { name: 'writer' },
  spec: {
    containers: [
      { name: 'main', image: IMAGE, command: ['bash', '-c', WRITE_ROWS], envFrom: [{ secretRef: { name: 'pg-app' } }] },
    ],
  },
}
/** A failover changes the role of a member, and a demotion or restart changes its start time. */
const IDENTIFY_SERVER = 'SELECT pg_is_in_recovery(), pg_postmaster_start_time()'
const MEMBERS = ['pg-0', 'pg-1', 'pg-2']

export class ReplicatedDatabase {
  readonly #hosts: UpgradeHosts
  #members: string[] = []

  constructor(hosts: UpgradeHosts) {
    this.#hosts = hosts
  }

  /** Follows the release's guide. Requires three machines with Docker. */
  async install(version: ReleaseVersion): Promise<void> {
    const hosts = this.#hosts
    const example = join(await extractCommit(RELEASE_COMMITS[version]), 'manifests/examples/postgresql')
    await saveImage(example, join(hosts.packages, 'patroni.tar'))
    copyFileSync(join(example, 'postgresql.yaml'), hosts.path('s1', '/srv/postgresql.yaml'))
    await hosts.on('s1', "flotilla apply -f - <<<'{apiVersion: v1, kind: Namespace, metadata: {name: db}}'")
    await hosts.expect('s1', 'flotilla image load /opt/packages/patroni.tar', 0, /patroni:1/)
    await hosts.on('s1', 'flotilla set isolation db')
    await hosts.expect('s1', 'flotilla apply -n db -f /srv/postgresql.yaml --wait', 0, /pg/)
    await this.#query('service/pg', 'CREATE TABLE IF NOT EXISTS writes (name text PRIMARY KEY)')
  }

  async startLoad(): Promise<void> {
    await this.#hosts.on('s1', `flotilla apply -n db -f - <<'END'\n${JSON.stringify(WRITER)}\nEND`)
    await this.#waitForWritesAfter([])
    this.#members = await this.#describeMembers()
  }

  /** Stops the writer. Fails if the primary has changed, a member has restarted, or a write has failed or is missing. */
  async assertUndisturbed(): Promise<void> {
    const lines = await this.#waitForWritesAfter(await this.#readWriterLog())
    await this.#hosts.on('s1', 'flotilla delete pod writer -n db')
    const failures = lines.filter((line) => !/^(session|connection)-\d+$/.test(line))
    assert.equal(failures, [])
    assert.equal(await this.#describeMembers(), this.#members)
    const stored = await this.#query('service/pg', 'SELECT name FROM writes')
    assertNoneMissing('PostgreSQL', lines, stored.split('\n'))
  }

  /** Waits until each client has committed another row, and returns the writer's log. */
  #waitForWritesAfter(earlier: readonly string[]): Promise<string[]> {
    const readLongerLog = async (): Promise<string[]> => {
      const lines = await this.#readWriterLog()
      const added = lines.slice(earlier.length)
      const hasWritten = (client: string): boolean => added.some((line) => line.startsWith(`${client}-`))
      assert.ok(CLIENTS.every(hasWritten), lines.slice(-10).join('\n'))
      return lines
    }
    return until(readLongerLog, { what: 'writes to PostgreSQL', ...SLOW })
  }

  async #readWriterLog(): Promise<string[]> {
    const log = await this.#hosts.on('s1', 'flotilla logs pod/writer -n db --tail all')
    // A message follows the time, the machine and the container.
    return [...log.matchAll(/ main: (.*)$/gm)].map(([, message = '']) => message)
  }

  #describeMembers(): Promise<string[]> {
    return Promise.all(MEMBERS.map((name) => this.#query(`pod/${name}`, IDENTIFY_SERVER)))
  }

  #query(target: string, sql: string): Promise<string> {
    return this.#hosts.on('s1', `flotilla exec ${target} -n db -- psql -U app -Atc "${sql}"`)
  }
}

async function saveImage(example: string, archive: string): Promise<void> {
  await using user = await startUserDocker()
  await buildPatroniImage(user, example)
  await user.docker(['save', '--output', archive, IMAGE])
}
