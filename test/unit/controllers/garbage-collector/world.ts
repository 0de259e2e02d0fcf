/** A real API server in memory, with a garbage collector that can be killed at any of its writes and is started again. */
import { mkdtempSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import pino from 'pino'
import { startApiServer } from '../../../../api-server/main.ts'
import { createGarbageCollector } from '../../../../controllers/garbage-collector/index.ts'
import { type ApiClient, connect, type MetadataClient } from '../../../../lib/client/client.ts'
import type { EventDetails, Subject } from '../../../../lib/controller/events.ts'
import { aborted } from '../../../../lib/time/clock.ts'
import { removeTree } from '../../../support/temp-dir.ts'
import { WORK_LIMIT_MS } from '../../../support/timeouts.ts'
import { within } from '../../../support/within.ts'

export interface World extends AsyncDisposable {
  readonly admin: ApiClient
  /** The collector's Events, as `namespace/name reason: message`. */
  readonly received: string[]
  /** Starts the collector. */
  collect(): void
  /** How often the collector was killed. */
  kills: number
}

const log = pino({ level: process.env.GC_LOG ?? 'silent' })

const STOP_WITHIN_MS = 2_000
/** The kinds in the graphs. After every crash, the collector opens a connection for each kind that it discovers. */
const WATCHED_KINDS = new Set(['ClusterRole', 'ConfigMap'])

export interface WorldOptions {
  /** Called at every collector write. Decides whether the collector dies before the request or before the response. */
  readonly killAt?: () => 'before' | 'after' | undefined
}

export async function startWorld({ killAt = () => undefined }: WorldOptions = {}): Promise<World> {
  const dataDir = mkdtempSync(join(tmpdir(), 'flotilla-gc-'))
  const server = await startApiServer({
    recordsProblems: false,
    dataDir,
    listen: '127.0.0.1:0',
    store: 'memory',
    audit: false,
    log,
  })
  const admin = connect({ kubeconfigPath: server.kubeconfigPath, maxConnections: 32, timeoutMs: WORK_LIMIT_MS })
  const end = new AbortController()
  let running: Promise<void> | undefined
  const collect = () => {
    running ??= collectForever(world, killAt, end.signal)
  }
  const world = { admin, collect, received: [] as string[], kills: 0 }
  return Object.assign(world, {
    [Symbol.asyncDispose]: async () => {
      end.abort()
      await running
      await admin.close()
      await server.close()
      removeTree(dataDir)
    },
  })
}

type Observations = Pick<World, 'admin' | 'received' | 'kills'>

async function collectForever(world: Observations, killAt: NonNullable<WorldOptions['killAt']>, signal: AbortSignal) {
  const events = {
    record: ({ metadata: { namespace = '', name } }: Subject, { reason, message }: EventDetails) =>
      void world.received.push(`${namespace}/${name} ${reason}: ${message}`),
  }
  while (!signal.aborted) {
    const life = new AbortController()
    const die = () => life.abort()
    signal.addEventListener('abort', die, { once: true })
    const metadata = mortal(world.admin.metadata, killAt, () => {
      world.kills++
      die()
    })
    const living = createGarbageCollector({ client: { metadata }, events, log }).start(life.signal)
    await aborted(life.signal)
    await within(STOP_WITHIN_MS, living, 'the end of a killed collector')
    signal.removeEventListener('abort', die)
  }
}

function mortal(client: MetadataClient, killAt: NonNullable<WorldOptions['killAt']>, die: () => void): MetadataClient {
  const perhaps = async <T>(write: () => Promise<T>): Promise<T> => {
    const when = killAt()
    if (when === 'before') {
      die()
      throw new Error('killed before the write')
    }
    const response = await write()
    if (when === 'after') {
      die()
      throw new Error('killed after the write')
    }
    return response
  }
  return {
    ...client,
    resources: async (options) => (await client.resources(options)).filter(({ kind }) => WATCHED_KINDS.has(kind)),
    patch: (...args) => perhaps(() => client.patch(...args)),
    delete: (...args) => perhaps(() => client.delete(...args)),
  }
}
