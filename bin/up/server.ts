/** The API server of `up`, and its consoles. */
import { dirname } from 'node:path'
import { type ApiServer, startApiServer } from '../../api-server/main.ts'
import { readHostNetworks } from '../../lib/os/host-networks.ts'
import { serveLinks } from '../console/server/link-socket.ts'
import { startConsole } from '../console/server/loopback.ts'
import { createFileSource } from '../console/server/upstream.ts'
import type { ManagedEtcd } from '../daemons/local-etcd.ts'
import { resolveOidcFlags } from '../daemons/oidc-flags.ts'
import { etcdV2Settings, fleetListen, legacyListen, resolveAuditFlags } from '../daemons/server-flags.ts'
import { certificateNamesOf, openSharedConsole } from '../daemons/shared-console.ts'
import type { Lab } from '../lab/index.ts'
import type { Running } from './running.ts'

export async function startServer(
  { flags, log }: Running,
  lab: Lab | undefined,
  managed: ManagedEtcd | undefined,
): Promise<ApiServer> {
  const { dataDir, listen } = flags
  return startApiServer({
    dataDir,
    listen,
    store: flags.store,
    ...(managed && {
      etcd: managed.etcd,
      controlPlane: managed.controlPlane,
      pki: managed.pki,
      servers: managed.servers,
    }),
    legacyListen: legacyListen(flags),
    fleetListen: fleetListen(flags),
    etcdV2: await etcdV2Settings(flags),
    allowedHosts: flags.allowedHosts ?? [],
    tlsSan: certificateNamesOf(flags),
    serviceCidr: flags.serviceCidr,
    hostNetworks: readHostNetworks().used,
    ...(flags.advertiseHost !== undefined && { advertiseHost: flags.advertiseHost }),
    ...(await resolveOidcFlags(flags)),
    ...resolveAuditFlags(flags),
    additionalListen: lab ? [`${lab.hostAddress}:0`] : [],
    log,
  })
}

/** Prints each console's URL, or the error if it fails to start. The fleet runs either way. */
export async function openConsoles(
  { flags, progress: { print }, teardown, log }: Running,
  server: ApiServer,
): Promise<void> {
  try {
    const { link, close } = await startLocalConsole(server)
    teardown.add('console', close)
    print(`console: ${link}`)
  } catch (error) {
    print(`Cannot start the console: ${(error as Error).message}.`)
  }
  teardown.add('shared console', await openSharedConsole(flags, server, log, print))
}

interface LocalConsole {
  /** Single use. */
  readonly link: string
  close(): Promise<void>
}

/** The loopback console of `up`, which uses the administrator's kubeconfig. */
async function startLocalConsole({ kubeconfigPath }: ApiServer): Promise<LocalConsole> {
  const paths = [kubeconfigPath] as const
  const running = await startConsole({
    source: createFileSource(paths),
  })
  const link = running.createLink()
  try {
    const withdraw = await serveLinks(dirname(kubeconfigPath), running.createLink)
    return { link, close: async () => void (await Promise.all([withdraw(), running.close()])) }
  } catch (error) {
    await running.close()
    throw error
  }
}
