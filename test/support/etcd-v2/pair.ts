/** An empty instance each of our API and real etcd, for differential tests. */
import pino from 'pino'
import { createEtcdV2Api, type EtcdV2Options } from '../../../api-server/legacy/etcd-v2/api.ts'
import { listenEtcdV2 } from '../../../api-server/legacy/etcd-v2/listen.ts'
import { openStore } from '../../../api-server/store/open.ts'
import type { Store } from '../../../api-server/store/store.ts'
import { type EtcdMember, startEtcd } from '../etcd/etcd.ts'
import { tempDir } from '../temp-dir.ts'
import { RawConnection, type RawRequest, type RawResponse } from './raw-client.ts'

const log = pino({ level: 'silent' })

export interface Pair extends AsyncDisposable {
  readonly ours: string
  readonly theirs: string
  readonly etcd: EtcdMember
}

/** An API in this process, on a store of its own. */
export interface EtcdV2Server extends AsyncDisposable {
  readonly url: string
}

export async function startEtcdV2Api(options: Partial<EtcdV2Options> = {}): Promise<EtcdV2Server> {
  const store = await openStore('embedded', { dataDir: tempDir(), log })
  const api = await serveEtcdV2Api(store, options)
  return {
    url: api.url,
    async [Symbol.asyncDispose]() {
      await api[Symbol.asyncDispose]()
      await store[Symbol.asyncDispose]()
    },
  }
}

/** Closing the API leaves the store open. */
export async function serveEtcdV2Api(store: Store, options: Partial<EtcdV2Options> = {}): Promise<EtcdV2Server> {
  let url = ''
  const api = await createEtcdV2Api({ store, log, clientUrls: () => [url], ...options })
  const listener = await listenEtcdV2(api, { host: '127.0.0.1', port: 0 })
  url = listener.url
  return {
    url,
    async [Symbol.asyncDispose]() {
      await api.close()
      await listener.close()
    },
  }
}

export async function startPair(): Promise<Pair> {
  const [etcd, api] = await Promise.all([startEtcd({ args: ['--enable-v2'] }), startEtcdV2Api({ strict: true })])
  return {
    ours: api.url,
    theirs: etcd.url,
    etcd,
    async [Symbol.asyncDispose]() {
      await Promise.all([api[Symbol.asyncDispose](), etcd[Symbol.asyncDispose]()])
    },
  }
}

export interface Both<T> {
  readonly ours: T
  readonly theirs: T
}

/** A connection to each. */
export class PairConnection {
  readonly ours: RawConnection
  readonly theirs: RawConnection

  constructor({ ours, theirs }: Both<RawConnection>) {
    this.ours = ours
    this.theirs = theirs
  }

  static async open(pair: Both<string>): Promise<PairConnection> {
    const [ours, theirs] = await Promise.all([RawConnection.open(pair.ours), RawConnection.open(pair.theirs)])
    return new PairConnection({ ours, theirs })
  }

  async request(request: RawRequest): Promise<Both<RawResponse>> {
    const [ours, theirs] = await Promise.all([this.ours.request(request), this.theirs.request(request)])
    return { ours, theirs }
  }

  send(request: RawRequest): void {
    this.ours.send(request)
    this.theirs.send(request)
  }

  close(): void {
    this.ours.close()
    this.theirs.close()
  }
}
