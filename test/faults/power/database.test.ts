// deadline: 1200 s
/**
 * Cuts the power while clients insert rows into PostgreSQL, whose tables and log are on claims. `FLOTILLA_TEST_SEED`
 * selects other cuts, and `FLOTILLA_TEST_CUTS` sets their number on each file system.
 */
import { join } from 'node:path'
import * as assert from 'uvu/assert'
import { retry } from '../../../lib/async/retry.ts'
import { hostNameOf } from '../../soak/operations/applications.ts'
import { findPostgresql } from '../../soak/operations/backups.ts'
import { parseRows } from '../../soak/operations/clients.ts'
import { databaseManifest, IMAGES } from '../../soak/operations/manifests.ts'
import { shuffled } from '../../soak/schedule.ts'
import { send } from '../../support/ingress/objects.ts'
import { type Random, seeded } from '../../support/inputs/random.ts'
import { commandPath, suiteOf } from '../../support/requirements.ts'
import { until } from '../../support/until.ts'
import { HOSTS, NEEDS, type PowerFleet, preparePowerFleet, startPowerFleet } from './fleet.ts'

await preparePowerFleet()
const test = suiteOf('power cuts under a database', { needs: [...NEEDS, 'postgresql'] })
const SEED = Number(process.env.FLOTILLA_TEST_SEED ?? 1)
const CUTS = Number(process.env.FLOTILLA_TEST_CUTS ?? 10)
const PROGRAMS = join(import.meta.dirname, '../../soak/operations/programs')
const WRITERS = 4
const ROWS_BEFORE_CUT = { least: 20, most: 100 }
const REQUEST_TIMEOUT_MS = 10_000
const FAILURE_BACKOFF_MS = 200
const WAIT_TIMEOUT_MS = 60_000
const IN_POD = 'exec db-0 --container postgres --'

/** Reaches the database through the Ingress of one host. */
class Client {
  readonly acknowledged: number[] = []
  readonly #address: string
  #lastRow = 0

  constructor(address: string) {
    this.#address = address
  }

  /** Waits until the database answers. */
  async readRows(): Promise<Set<number>> {
    const body = await until(() => this.#request('GET', ''), { what: 'the database', timeoutMs: WAIT_TIMEOUT_MS })
    return new Set(parseRows(body))
  }

  async writeUntil(signal: AbortSignal): Promise<void> {
    // A row whose request failed may or may not be stored, so each attempt takes a new one.
    const insert = async (): Promise<void> => {
      const row = ++this.#lastRow
      await this.#request('POST', String(row))
      this.acknowledged.push(row)
    }
    const untilAborted = { isRetryable: () => true, delayMs: () => FAILURE_BACKOFF_MS, signal }
    while (!signal.aborted) await retry(insert, untilAborted).catch(() => undefined)
  }

  async #request(method: string, query: string): Promise<string> {
    const url = `http://${hostNameOf('db')}/cgi-bin/db?${query}`
    const { status, body } = await send(this.#address, url, { method, timeout: REQUEST_TIMEOUT_MS })
    if (status !== 200 || !body.endsWith('\nok\n')) throw new Error(`status ${status}: ${body}`)
    return body
  }
}

/** Returns the database's host. */
async function deployDatabase(fleet: PowerFleet): Promise<string> {
  await fleet.run(`${PROGRAMS}/build-files.sh ${commandPath('busybox')} ${findPostgresql()}`)
  await fleet.run(`ssh root@host1 docker import --change "'ENV PATH=/bin'" - ${IMAGES.db} <db.tar`)
  await fleet.run(`ssh root@host1 docker save ${IMAGES.db} | flotilla image load -`)
  await fleet.flotilla(`apply -f ${fleet.write('db.json', databaseManifest())} --wait --min-ready 0s`)
  return fleet.kubectl('get pod db-0 -o jsonpath={.spec.nodeName}')
}

/** The hosts of each cut, in the order of their boots. Of five cuts, two hit all hosts and two only the database's. */
function planCuts(random: Random, databaseHost: string): string[][] {
  const others = HOSTS.filter((name) => name !== databaseHost)
  const cuts: (readonly string[])[] = []
  while (cuts.length < CUTS) cuts.push(HOSTS, [databaseHost], [random.pick(others)], HOSTS, [databaseHost])
  return shuffled(random, cuts.slice(0, CUTS)).map((names) => shuffled(random, names))
}

/** Calls `cut` after `rowCount` more rows, while further inserts are in progress. */
async function cutUnderWrites(client: Client, rowCount: number, cut: () => Promise<void>): Promise<void> {
  const stop = new AbortController()
  const wanted = client.acknowledged.length + rowCount
  const writers = Array.from({ length: WRITERS }, () => client.writeUntil(stop.signal))
  try {
    await until(() => client.acknowledged.length >= wanted, { what: 'the inserts', timeoutMs: WAIT_TIMEOUT_MS })
    await cut()
  } finally {
    stop.abort()
    await Promise.all(writers)
  }
}

for (const [index, fileSystem] of (['ext4', 'xfs'] as const).entries()) {
  test(`${CUTS} cuts on ${fileSystem} lose no acknowledged row, but do lose unsynced writes (seed ${SEED})`, async () => {
    await using fleet = await startPowerFleet({ fileSystem })
    const random = seeded(2 * SEED + index)
    const databaseHost = await deployDatabase(fleet)
    const client = new Client(fleet.address(databaseHost))
    const tables = await fleet.on(databaseHost, 'find /var/lib/flotilla* -type d -name tables -print -quit')
    assert.ok(tables, 'the claim has no tables')
    const control = join(tables, '../control')
    let lostControls = 0

    for (const [number, names] of planCuts(random, databaseHost).entries()) {
      const what = `cut ${number + 1}, of ${names.join(', ')}`
      const rowCount = ROWS_BEFORE_CUT.least + random.below(ROWS_BEFORE_CUT.most - ROWS_BEFORE_CUT.least + 1)
      const startMs = performance.now()
      await cutUnderWrites(client, rowCount, async () => {
        await fleet.on(databaseHost, `echo '${what}' >>${control}`)
        await fleet.cut(names)
        for (const name of names) await fleet.boot([name])
      })
      await fleet.waitUntilBack(names)

      const stored = await client.readRows()
      const lost = client.acknowledged.filter((row) => !stored.has(row))
      assert.equal(lost, [], `${what} lost acknowledged rows`)
      const hasControl = (await fleet.on(databaseHost, `test ! -e ${control} || cat ${control}`)).includes(what)
      if (!hasControl) lostControls += 1
      const tookS = Math.round((performance.now() - startMs) / 1_000)
      console.log(`${what}: ${stored.size} rows, unsynced write ${hasControl ? 'kept' : 'lost'}, ${tookS} s`)
    }

    // The kernel may write cached data at any time, so a single cut need not lose it.
    assert.ok(lostControls > 0, 'no cut lost the unsynced write on the claim')
    const checkIndex = "select bt_index_check('rows_pkey', true)"
    const psql = `${IN_POD} /usr/lib/postgresql/bin/psql -h /tmp -U postgres -c "${checkIndex}"`
    await until(() => fleet.kubectl(psql), { what: 'a consistent index', timeoutMs: WAIT_TIMEOUT_MS })
  })
}

test.run()
