/**
 * A process for tests to kill: `victim FOLDER|ETCD-URL ROUND`. Many writers share one store and print a line to stdout
 * for each acknowledged write.
 */
import { writeSync } from 'node:fs'
import { operationsOf, WRITERS } from './marks.ts'
import { openStoreAt } from './open-store.ts'

const [place = '', round = '0'] = process.argv.slice(2)
const store = await openStoreAt(place)

/** Each transaction puts the same mark under several keys: all of them are there afterwards, or none. */
async function write(writer: number): Promise<never> {
  for (let n = 0; ; n++) {
    const { revision } = await store.txn({ compare: [], operations: operationsOf(writer, round, n) })
    // Written synchronously, because buffered output would be lost in the kill.
    writeSync(1, `${writer} ${round}.${n} ${revision}\n`)
  }
}

/**
 * Compacts concurrently, so that a kill can interrupt it. Every other round skips compaction, which flushes everything
 * to lmdb, so that recovery from the log alone is tested too.
 */
async function compact(): Promise<void> {
  while (Number(round) % 2 === 0) {
    await store.compact(store.revision - 50n)
    await new Promise((resolve) => setImmediate(resolve))
  }
}

writeSync(1, 'open\n')
await Promise.all([compact(), ...Array.from({ length: WRITERS }, (_, writer) => write(writer))])
