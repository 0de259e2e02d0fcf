/** Opens the etcd v2 and fleet v1 APIs and their optional dedicated listeners. */

import type { Logger } from 'pino'
import { listenError } from '../lib/http/serve.ts'
import { parseListen } from './address.ts'
import type { AuditLog } from './audit/log.ts'
import type { Authorizer } from './auth/rbac/authorizer.ts'
import type { LegacyApi } from './http/routes/legacy-routes.ts'
import { type ClientPolicy, watchClientPolicy } from './legacy/client-policy.ts'
import { createEtcdV2Api, type EtcdV2Api } from './legacy/etcd-v2/api.ts'
import { createTlsHandler, listenEtcdV2 } from './legacy/etcd-v2/listen.ts'
import type { ObjectAccess } from './legacy/etcd-v2/projection/index.ts'
import { createFleetV1Api, type FleetV1Api } from './legacy/fleet-v1/api.ts'
import {
  createFleetTlsHandler,
  type FleetV1Listener,
  type ListenAddress,
  listenFleetV1,
} from './legacy/fleet-v1/listen.ts'
import type { TlsFiles } from './legacy-tls-files.ts'
import { startInBackground } from './registry/reconciler.ts'
import type { Registry } from './registry/registry.ts'
import type { Cleanup, RunningRegistry } from './running-registry.ts'
import type { Store } from './store/store.ts'

/** With `isDefault`, the listener is skipped if the address is in use. */
type Listen = string | { readonly listen: string; readonly isDefault: true }

export interface LegacyApiOptions {
  /** A plain listener for the etcd v2 API; without it only the TLS ports serve `/v2`. */
  readonly legacyListen?: Listen
  /** The host's agent serves the default etcd v2 address if it binds it first, so that is not worth a notice. */
  readonly hasLocalAgent?: boolean
  readonly etcdV2?: EtcdV2Settings
  /** Comma-separated `HOST:PORT` or `unix:///PATH`. If unset, only the TLS ports serve `/fleet/v1`. */
  readonly fleetListen?: Listen
  /** Additional host names that the plain listeners accept. */
  readonly allowedHosts?: readonly string[]
}

interface LegacyApis {
  /** For the TLS ports. */
  readonly apis: readonly LegacyApi[]
  readonly etcdV2Url: string | undefined
  readonly fleetV1Url: string | undefined
  /** Warnings for the user. */
  readonly notices: readonly string[]
}

interface LegacyApiDeps {
  readonly store: Store
  readonly running: RunningRegistry
  readonly audit: AuditLog | undefined
  readonly log: Logger
}

/** Rejects if an explicitly requested address is unavailable. Adds the close functions to `cleanups`. */
export async function openLegacyApis(
  options: LegacyApiOptions,
  { store, running, audit, log }: LegacyApiDeps,
  cleanups: Cleanup[],
): Promise<LegacyApis> {
  const listen = etcdV2Address(options.legacyListen)
  const { allowedHosts = [] } = options
  const etcdV2 = await openEtcdV2({ ...options.etcdV2, store, objects: running, listen, allowedHosts, audit, log })
  cleanups.push(etcdV2.close)
  const fleetV1 = await openFleetV1({
    ...running,
    listen: fleetAddresses(options.fleetListen),
    policy: etcdV2.policy,
    allowedHosts,
    audit,
    log,
  })
  cleanups.push(fleetV1.close)
  // The agent does not serve TLS.
  const isServedByAgent = options.hasLocalAgent === true && options.etcdV2?.tls === undefined
  return {
    apis: [createTlsHandler(etcdV2.api, etcdV2.policy, running.authorizer), createFleetTlsHandler(fleetV1.api)],
    etcdV2Url: etcdV2.url,
    fleetV1Url: fleetV1.url,
    notices: [...(etcdV2.notice === undefined || isServedByAgent ? [] : [etcdV2.notice]), ...fleetV1.notices],
  }
}

function etcdV2Address(listen: Listen | undefined): EtcdV2Listen | undefined {
  if (listen === undefined) return undefined
  return typeof listen === 'string'
    ? { ...parseListen(listen), isDefault: false }
    : { ...parseListen(listen.listen), isDefault: true }
}

function fleetAddresses(listen: Listen | undefined): FleetV1Listen | undefined {
  if (listen === undefined) return undefined
  const isDefault = typeof listen !== 'string'
  return { at: parseFleetListen(isDefault ? listen.listen : listen), isDefault }
}

interface EtcdV2Listen {
  readonly host: string
  readonly port: number
  /** If true, the listener is skipped with a notice when the address is in use. */
  readonly isDefault: boolean
}

interface OpenedEtcdV2 {
  readonly api: EtcdV2Api
  readonly policy: ClientPolicy
  /** URL of the dedicated listener, such as `http://127.0.0.1:4001`. */
  readonly url: string | undefined
  /** Set if the default listener was skipped. */
  readonly notice: string | undefined
  close(): Promise<void>
}

export interface EtcdV2Settings {
  /** Limits watch history to 1,000 events, as etcd does. */
  readonly strict?: boolean
  /** PEM files for the dedicated listener. With `ca`, clients must present a certificate. */
  readonly tls?: TlsFiles
}

interface EtcdV2ServerOptions extends EtcdV2Settings {
  readonly store: Store
  readonly listen: EtcdV2Listen | undefined
  readonly objects: ObjectAccess
  readonly allowedHosts?: readonly string[]
  readonly audit: AuditLog | undefined
  readonly log: Logger
}

async function openEtcdV2(options: EtcdV2ServerOptions): Promise<OpenedEtcdV2> {
  const { store, listen, objects, audit, log, strict = false, tls, allowedHosts = [] } = options
  let url: string | undefined
  const clientUrls = () => (url === undefined ? [] : [url])
  const api = await createEtcdV2Api({ store, objects, audit, log, strict, clientUrls })
  const policy = watchClientPolicy(objects.registry, api.closeWatches)
  try {
    const opened =
      listen &&
      (await openListener({
        api: 'etcd v2',
        flag: '--legacy-listen HOST:PORT',
        where: `${listen.host}:${listen.port}`,
        isDefault: listen.isDefault,
        open: () => listenEtcdV2(api, { ...listen, ...(tls && { tls }), allowedHosts, policy }),
      }))
    const listener = typeof opened === 'object' ? opened : undefined
    url = listener?.url
    const stopReloading = tls && startInBackground((signal) => tls.watch((next) => listener?.setTls(next), log, signal))
    const close = async () => {
      await stopReloading?.()
      await api.close()
      await listener?.close()
    }
    return { api, policy, url, notice: typeof opened === 'string' ? opened : undefined, close }
  } catch (error) {
    await api.close()
    throw error
  }
}

interface FleetV1Listen {
  readonly at: readonly ListenAddress[]
  /** If true, a listener is skipped with a notice when its address is in use. */
  readonly isDefault: boolean
}

interface OpenedFleetV1 {
  readonly api: FleetV1Api
  /** URL of the first dedicated listener, such as `http://127.0.0.1:49153` or `unix:///run/fleet.sock`. */
  readonly url: string | undefined
  /** One for each default listener that was skipped. */
  readonly notices: readonly string[]
  close(): Promise<void>
}

interface FleetV1ServerOptions {
  readonly registry: Registry
  readonly authorizer: Authorizer
  readonly policy: ClientPolicy
  readonly listen: FleetV1Listen | undefined
  readonly allowedHosts?: readonly string[]
  readonly audit: AuditLog | undefined
  readonly log: Logger
}

async function openFleetV1({ listen, allowedHosts, ...above }: FleetV1ServerOptions): Promise<OpenedFleetV1> {
  const api = createFleetV1Api(above)
  const listeners: FleetV1Listener[] = []
  const notices: string[] = []
  const close = async () => {
    await Promise.all(listeners.map((listener) => listener.close()))
  }
  try {
    for (const at of listen?.at ?? []) {
      const opened = await openOne(() => listenFleetV1(api, at, allowedHosts), at, listen?.isDefault ?? false)
      if (typeof opened === 'string') notices.push(opened)
      else listeners.push(opened)
    }
    return { api, url: listeners[0]?.url, notices, close }
  } catch (error) {
    await close()
    throw error
  }
}

function openOne(
  open: () => Promise<FleetV1Listener>,
  at: ListenAddress,
  isDefault: boolean,
): Promise<FleetV1Listener | string> {
  const where = 'socket' in at ? `unix://${at.socket}` : `${at.host}:${at.port}`
  return openListener({ api: 'fleet v1', flag: '--fleet-listen HOST:PORT', where, isDefault, open })
}

const UNIX = 'unix://'

/** Parses a comma-separated list of addresses such as `127.0.0.1:49153` and `unix:///run/fleet.sock`. */
function parseFleetListen(listen: string): ListenAddress[] {
  return listen.split(',').map((text) => {
    if (!text.startsWith(UNIX)) return parseListen(text.trim())
    const socket = text.slice(UNIX.length).trim()
    if (!socket.startsWith('/'))
      throw new Error(`cannot listen on "${text}": expected an absolute path, for example unix:///run/fleet.sock`)
    return { socket }
  })
}

interface ListenerSpec<T> {
  /** Name for messages, such as `etcd v2`. */
  readonly api: string
  /** The flag that sets the address, such as `--legacy-listen HOST:PORT`. */
  readonly flag: string
  readonly where: string
  readonly isDefault: boolean
  open(): Promise<T>
}

/** Returns a notice in place of the listener if a default address is in use. */
async function openListener<T extends object>(wanted: ListenerSpec<T>): Promise<T | string> {
  const { api, flag, where, isDefault, open } = wanted
  try {
    return await open()
  } catch (cause) {
    const isTaken = (cause as NodeJS.ErrnoException).code === 'EADDRINUSE'
    if (isTaken && isDefault)
      return `the ${api} API is not listening on ${where} because the address is in use; choose another with ${flag}`
    throw listenError({ api: `the ${api} API`, where, flag }, cause)
  }
}
