/** The state of a host, from which each run derives the steps that are still missing. */
import { type Connection, type LoginContext, logIn } from './login.ts'
import { loadScript, parseFields } from './scripts.ts'

export interface Host extends Connection {
  readonly hostname: string | undefined
  /** Debian's name, such as amd64. */
  readonly architecture: string | undefined
  /** The version of the Flotilla package, if it is completely installed. */
  readonly version: string | undefined
  /** Compares with `DebianPackage.build`. */
  readonly build: string | undefined
  readonly hasEtcd: boolean
  /** The server's service is enabled. */
  readonly isServer: boolean
  /** The server has started at least once. */
  readonly hasAdminKubeconfig: boolean
  /** The name under which the host has joined a fleet. */
  readonly machineName: string | undefined
  /** The CA bundle of the host's fleet, in Base64. */
  readonly ca: string | undefined
}

export const ADMIN_KUBECONFIG = '/var/lib/flotilla/kubeconfig'

export async function inspectHost(target: string, context: LoginContext): Promise<Host> {
  const connection = await logIn(target, context)
  const script = loadScript('installed-build') + loadScript('inspect', [ADMIN_KUBECONFIG])
  const fields = parseFields(await connection.run(script))
  return {
    ...connection,
    hostname: fields.hostname,
    architecture: fields.architecture,
    version: fields.version,
    build: fields.build,
    hasEtcd: fields.hasEtcd === 'yes',
    isServer: fields.isServer === 'yes',
    hasAdminKubeconfig: fields.hasAdminKubeconfig === 'yes',
    machineName: fields.machineName,
    ca: fields.ca,
  }
}
