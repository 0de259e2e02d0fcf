/**
 * Sets up a host after the election, with the same tokens, joins and services that an administrator would use. Every
 * step is idempotent and is recorded when it is complete.
 */
import { X509Certificate } from 'node:crypto'
import { lookup } from 'node:dns/promises'
import { existsSync } from 'node:fs'
import { isIP, isIPv6 } from 'node:net'
import { join as joinPath } from 'node:path'
import { readMemberFile } from '../../../api-server/managed-etcd/member.ts'
import { isApiError } from '../../../lib/client/api-error.ts'
import { formatAddress, parseAddress } from '../../../lib/domain/join/bootstrap-url.ts'
import { callRoute } from '../../../lib/domain/operations/client/objects.ts'
import { VERSION } from '../../../lib/domain/operations/client/routes.ts'
import { expiresWithin, readCertificate } from '../../../lib/pki/certificates.ts'
import { withDeadline } from '../../../lib/time/deadline.ts'
import { scaledTimeout } from '../../../lib/time/timeouts.ts'
import { RequestDenied } from '../../../node-agent/machine/certificate.ts'
import { join } from '../../daemons/join/join.ts'
import { machineNameOfHost } from '../../daemons/machine-name.ts'
import { type InstallContext, installAgent, installServer, removeSetting } from '../install.ts'
import { chooseOwnAddress, type Host, isLoopback, JOIN_HINT, requireUnexpired, roleOf, serversOf } from './host.ts'
import { type Fleet, queryPeers, requestAdmission } from './messages.ts'
import { BootstrapFailedError, type StepName } from './state.ts'
import { createMachineToken, withLocalApi } from './tokens.ts'

const API_PORT = 6443
const JOIN_TIMEOUT_MS = 60_000
/** A server certificate lasts an hour; ten minutes are enough to fetch the fleet's keys. */
const ADMISSION_MARGIN_DAYS = 10 / (24 * 60)

/** A host joins as a machine before it joins as a server, so a revoked token stops it before it changes etcd. */
const ORDER: Readonly<Record<ReturnType<typeof roleOf>, readonly StepName[]>> = {
  founder: ['server', 'token', 'machine', 'agent'],
  server: ['machine', 'server', 'agent'],
  machine: ['machine', 'agent'],
}

/** A step resolves with its result for the user, or with undefined if it must wait. */
const STEPS: Readonly<Record<StepName, (host: Host) => Promise<string | undefined>>> = {
  server: startServer,
  token: createToken,
  machine: joinAsMachine,
  agent: startAgent,
}

export function nextStep(host: Host): StepName | undefined {
  return ORDER[roleOf(host)].find((step) => !host.state.current.completed.includes(step))
}

/** Resolves with false if the step must be repeated. */
export async function runStep(host: Host, step: StepName): Promise<boolean> {
  const result = await STEPS[step](host)
  if (result === undefined) return false
  await host.state.update({ completed: [...host.state.current.completed, step] })
  await host.report(result)
  return true
}

async function createToken({ dataDir, url, signal }: Host): Promise<string> {
  await withLocalApi(dataDir, (api) => createMachineToken(api, url, signal))
  return `created the machine token ${url.token.id}`
}

async function startServer(host: Host): Promise<string | undefined> {
  const { dataDir, configDir, signal } = host
  const address = await fixServerAddress(host)
  const isFounder = roleOf(host) === 'founder'
  const kubeconfig = joinPath(configDir, 'server.kubeconfig')
  if (!isFounder && !(await isAdmitted(host, kubeconfig))) await joinAsServer(host)
  const serviceCidr = isFounder ? host.url.serviceCidr : undefined
  if (host.installsServices) {
    const settings = new Map([...host.settings, ['FLOTILLA_STORE', 'etcd'], ['FLOTILLA_ADVERTISE_HOST', address]])
    if (isIPv6(address)) settings.set('FLOTILLA_LISTEN', `[::]:${API_PORT}`)
    if (isFounder) settings.set('FLOTILLA_CLUSTER_INIT', 'true')
    else settings.set('FLOTILLA_JOIN', kubeconfig)
    if (serviceCidr !== undefined) settings.set('FLOTILLA_SERVICE_CIDR', serviceCidr)
    await installServer(settings, { print: serviceReporter(host), signal })
    // Otherwise the founder would create a second fleet after losing its data directory.
    await removeSetting('server', 'FLOTILLA_CLUSTER_INIT')
  } else {
    const mode = isFounder
      ? `--cluster-init${serviceCidr ? ` --service-cidr ${serviceCidr}` : ''}`
      : `--join ${kubeconfig}`
    const listen = formatAddress({ host: address, port: API_PORT })
    await host.report(`next: flotilla server --store etcd ${mode} --listen ${listen} --data-dir ${dataDir}`)
    if (!existsSync(joinPath(dataDir, 'kubeconfig'))) return undefined
    await withLocalApi(dataDir, (api) => callRoute(api, VERSION, { signal }))
  }
  return `this host is a server at ${address}`
}

/** The machine's configured address, or else the one at which the founder reached this host. */
async function fixServerAddress(host: Host): Promise<string> {
  if (host.state.current.address !== undefined) return host.state.current.address
  const listed = parseAddress(serversOf(host).find(({ id }) => id === host.identity.id)?.address ?? '')?.host ?? ''
  // Debian resolves a host's own name to a loopback address.
  const resolved = isIP(listed)
    ? [listed]
    : (await lookup(listed, { all: true })).map(({ address }) => address).filter((one) => !isLoopback(one))
  const address = chooseOwnAddress([host.address, ...resolved])
  await host.state.update({ address })
  return address
}

/** A server that has begun to join has the fleet's keys, and the founder may have no quorum without it. */
async function isAdmitted({ dataDir, configDir }: Host, kubeconfig: string): Promise<boolean> {
  if ((await readMemberFile(dataDir)) !== undefined) return true
  const certificate = await readCertificate(joinPath(configDir, 'pki'), 'server')
  if (certificate === undefined || !existsSync(kubeconfig)) return false
  return !expiresWithin(new X509Certificate(certificate), ADMISSION_MARGIN_DAYS, Date.now())
}

async function joinAsServer(host: Host): Promise<void> {
  requireUnexpired(host)
  const [founder] = serversOf(host)
  if (founder === undefined) throw new Error('no server has been elected')
  const admission = await requestAdmission(host.identity, founder, host.signal)
  if ('refusal' in admission) {
    const message = `${founder.address} did not admit this host as a server: ${admission.refusal}`
    throw admission.isFinal ? new BootstrapFailedError(message) : new Error(message)
  }
  await joinFleet(host, admission, admission.token, true)
  await host.report('admitted as a server')
}

async function joinAsMachine(host: Host): Promise<string | undefined> {
  requireUnexpired(host)
  const { token } = host.url
  const { answers, problems } = await queryPeers(
    host.identity,
    serversOf(host).map(({ address }) => address),
    host.signal,
  )
  const fleets = answers.flatMap(({ fleet }) => fleet ?? [])
  // A random choice, because a server may be down while its bootstrap listener answers.
  const fleet = fleets[Math.floor(Math.random() * fleets.length)]
  if (fleet === undefined) {
    await host.report(['waiting for the first server', ...problems].join('; '))
    return undefined
  }
  if (/^localhost\b/.test(machineName(host))) await rename(host, 'machine')
  try {
    await joinFleet(host, fleet, `${token.id}.${token.secret}`, false)
    return `joined as machine ${machineName(host)}`
  } catch (error) {
    const { cause, message } = error as Error
    const denial = cause instanceof RequestDenied ? cause.reason : undefined
    if (isApiError(cause, 401) || denial === 'TokenRevoked')
      throw new BootstrapFailedError(`${message}; ${JOIN_HINT}`, { cause })
    if (denial !== 'NameTaken' || host.state.current.name !== undefined) throw error
    await rename(host, machineName(host))
    return undefined
  }
}

export const machineName = ({ state, name }: Host): string => state.current.name ?? machineNameOfHost(name)

/** Hosts that boot from one image or one file often share a host name. */
async function rename(host: Host, prefix: string): Promise<void> {
  const previous = machineName(host)
  await host.state.update({ name: `${prefix}-${host.identity.id.slice(-6)}` })
  await host.report(`the name ${previous} is not unique, so this host joins as ${machineName(host)}`)
}

async function joinFleet(host: Host, { server, caHash }: Fleet, token: string, asServer: boolean): Promise<void> {
  const invitation = { server: new URL(server), caHash, token, asServer }
  const options = { name: machineName(host), configDir: host.configDir }
  // These tokens need no approval, so a slow request is not reported as waiting for one.
  const ignore = async () => undefined
  await withDeadline(host.signal, scaledTimeout(JOIN_TIMEOUT_MS), (signal) => join(invitation, options, ignore, signal))
}

async function startAgent(host: Host): Promise<string> {
  const { dataDir, configDir, signal } = host
  if (!host.installsServices) {
    const controllers = joinPath(dataDir, 'controllers.kubeconfig')
    if (roleOf(host) !== 'machine')
      await host.report(`next: flotilla controllers --kubeconfig ${controllers} --data-dir ${dataDir}`)
    return `next: flotilla agent --kubeconfig ${joinPath(configDir, 'kubeconfig')} --data-dir ${dataDir}`
  }
  const address = host.address ?? host.state.current.address
  const settings = new Map(host.settings)
  if (address !== undefined) settings.set('FLOTILLA_ADDRESS', address)
  await installAgent(settings, { print: serviceReporter(host), signal })
  return 'the agent is running'
}

/** The installer's closing lines are meant for an interactive user. */
function serviceReporter(host: Host): InstallContext['print'] {
  return async (text, kind) => {
    if (kind !== 'ready' && kind !== 'next') await host.report(text)
  }
}
