/** `flotilla version`. */
import { existsSync } from 'node:fs'
import { callRoute } from '../../../lib/domain/operations/client/objects.ts'
import { VERSION } from '../../../lib/domain/operations/client/routes.ts'
import { printable } from '../../../lib/util/printable.ts'
import { type KubeconfigChoice, locateKubeconfigs } from '../client/kubeconfig.ts'
import { runClient, runLocalCommand, type Session } from '../client/session.ts'
import type { Io } from '../terminal/io.ts'
import type { OutputOptions } from '../terminal/options.ts'

export interface VersionOptions extends KubeconfigChoice, OutputOptions {
  readonly client?: boolean
}

interface ServerVersion {
  readonly url: string
  /** Null if the server does not report it. */
  readonly version: string | null
  readonly kubernetesVersion: string
}

/** Always prints the client's version. Exits with 1 if a fleet is configured, but its server cannot be queried. */
export async function showVersion(io: Io, clientVersion: string, options: VersionOptions): Promise<void> {
  const { named, wanted } = locateKubeconfigs(options, io.env)
  const hasFleet = Boolean(named) || wanted.some((path) => existsSync(path))
  let server: ServerVersion | undefined
  if (hasFleet && !options.client)
    await runClient(io, options, async (session) => {
      server = await readServerVersion(session)
    })
  await runLocalCommand(io, async ({ print, note }) => {
    const versions = { client: { version: clientVersion }, server: server ?? null }
    await print(options.output === 'json' ? JSON.stringify(versions, null, 2) : formatVersions(clientVersion, server))
    if (!hasFleet && !options.client) note(`no server was queried: there is no kubeconfig at ${wanted.join(', ')}`)
    if (server?.version === null) note('the server did not report its release, so it is older than 0.4.0')
  })
}

async function readServerVersion(session: Session): Promise<ServerVersion> {
  const { api, signal } = session
  const { gitVersion } = await callRoute(api, VERSION, { signal })
  const config = await api.refreshServers()
  const version = config?.serverVersion ?? null
  return { url: api.server, version, kubernetesVersion: gitVersion }
}

function formatVersions(clientVersion: string, server: ServerVersion | undefined): string {
  const lines = [`Client:          ${clientVersion}`]
  if (server)
    lines.push(
      `Server:          ${server.version ?? 'unknown'} (${server.url})`,
      `Kubernetes API:  ${server.kubernetesVersion}`,
    )
  return lines.map(printable).join('\n')
}
