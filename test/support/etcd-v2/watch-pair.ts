/** The same watch on both servers. Headers are compared immediately, and events on demand. */
import { until } from '../until.ts'
import { bodyDifference, difference } from './difference.ts'
import { type Both, PairConnection } from './pair.ts'
import type { RawConnection, RawResponse } from './raw-client.ts'

const HEADED = ['content-type', 'x-etcd-index', 'x-etcd-cluster-id', 'x-raft-index', 'x-raft-term', 'transfer-encoding']
const REPORT_TIMEOUT_MS = 2_000

export class WatchPair {
  readonly target: string
  readonly #connection: PairConnection

  constructor(target: string, connection: PairConnection) {
    this.target = target
    this.#connection = connection
  }

  /** Returns no watch if both servers rejected it identically, and a `difference` if they disagreed. */
  static async open(
    pair: Both<string>,
    target: string,
  ): Promise<{ readonly watch?: WatchPair; readonly difference?: string }> {
    const connection = await PairConnection.open(pair)
    connection.send({ method: 'GET', target })
    const [ours, theirs] = await Promise.all([connection.ours.head(), connection.theirs.head()])
    const isOpen = ours.status === 200 && theirs.status === 200 && ours.headers.has('transfer-encoding')
    const mismatch = isOpen
      ? headDifference({ ours, theirs })
      : difference(await refusals(connection, { ours, theirs }), target.includes('sorted'))
    if (mismatch === undefined && isOpen) return { watch: new WatchPair(target, connection) }
    connection.close()
    return mismatch === undefined ? {} : { difference: `watch ${target}: ${mismatch}` }
  }

  /** Whether the watch has ended on both servers. */
  get isOver(): boolean {
    return text(this.#connection.theirs).includes('\r\n0\r\n\r\n')
  }

  /** Waits until both watches have the same events, or describes the difference. */
  async difference(): Promise<string | undefined> {
    const mismatch = () => bodyDifference(events(this.#connection.ours), events(this.#connection.theirs))
    await until(() => mismatch() === undefined, { timeoutMs: REPORT_TIMEOUT_MS, what: 'both watchers told' }).catch(
      () => undefined,
    )
    const differs = mismatch()
    return differs === undefined ? undefined : `watch ${this.target}: ${differs}`
  }

  /** All events from our server. */
  get events(): string {
    return events(this.#connection.ours)
  }

  close(): void {
    this.#connection.close()
  }
}

async function refusals(
  connection: PairConnection,
  heads: Both<Omit<RawResponse, 'body'>>,
): Promise<Both<RawResponse>> {
  const [ours, theirs] = await Promise.all([
    connection.ours.body(heads.ours.headers),
    connection.theirs.body(heads.theirs.headers),
  ])
  return { ours: { ...heads.ours, body: ours }, theirs: { ...heads.theirs, body: theirs } }
}

function headDifference({ ours, theirs }: Both<Omit<RawResponse, 'body'>>): string | undefined {
  const wrong = HEADED.filter((name) =>
    name === 'x-etcd-index' || name === 'content-type'
      ? ours.headers.get(name) !== theirs.headers.get(name)
      : ours.headers.has(name) !== theirs.headers.has(name),
  )
  return wrong.length === 0 ? undefined : `the heads differ in ${wrong.join(', ')}`
}

const text = (connection: RawConnection) => connection.pending

/** The chunks' contents. */
function events(connection: RawConnection): string {
  return text(connection).replace(/(?:^|\r\n)[0-9a-f]+\r\n/g, '')
}
