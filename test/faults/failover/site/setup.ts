/** The README's three hosts with the default lease, and a tenant's site on replicated PostgreSQL behind one name. */
import { join } from 'node:path'
import { type Knot, startKnot, TSIG_KEY } from '../../../integration/acme/knot.ts'
import { startPebble } from '../../../integration/acme/pebble.ts'
import { startUserDocker, USER_DOCKER_REQUIREMENTS, type UserDocker } from '../../../support/compose/compose.ts'
import { until } from '../../../support/until.ts'
import { buildPatroniImage } from '../../guides/images.ts'
import { HOSTS, type HostSize, NEEDS, openPowerHosts, type PowerFleet, startPowerFleet } from '../../power/fleet.ts'
import { OrderClient } from './client.ts'
import { SITE } from './resolver.ts'

export const SITE_REQUIREMENTS = [...NEEDS, ...USER_DOCKER_REQUIREMENTS, 'kubectl', 'knot', 'pebble'] as const
export const NAMESPACE = 'shop'
/** Shorter than the default, because each reboot waits for it. */
export const TTL_SECONDS = 15
const APPLICATION = join(import.meta.dirname, 'app')
const CERTIFICATE_TIMEOUT_MS = 120_000

export interface Site extends AsyncDisposable {
  readonly fleet: PowerFleet
  readonly client: OrderClient
  /** The CA of the site's certificate, in PEM. */
  readonly ca: string
}

/** Returns their names. */
export async function buildSiteImages(user: UserDocker): Promise<string[]> {
  await buildPatroniImage(user)
  await user.docker(['build', '--tag', 'orders:1', APPLICATION])
  return ['patroni:17', 'orders:1']
}

async function saveImages(archive: string): Promise<void> {
  await using user = await startUserDocker()
  const images = await buildSiteImages(user)
  await user.docker(['save', '--output', archive, ...images])
}

async function installFleet(fleet: PowerFleet): Promise<void> {
  await fleet.flotilla(`machine init ${HOSTS.map((name) => `root@${name}`).join(' ')}`)
}

async function loadImages(fleet: PowerFleet): Promise<void> {
  await saveImages(join(fleet.hosts.directory, 'images.tar'))
  await fleet.flotilla('image load images.tar')
}

export async function maintainName(fleet: PowerFleet, knot: Knot): Promise<void> {
  const keyFile = fleet.write('tsig.key', `${TSIG_KEY}\n`)
  const provider = `--rfc2136 ${knot.address} --key-file ${keyFile}`
  await fleet.flotilla(`ingress dns add ${SITE} ${provider} --private --ttl ${TTL_SECONDS}`)
}

export async function deployAsTenant(fleet: PowerFleet): Promise<void> {
  await fleet.kubectl(`create namespace ${NAMESPACE}`)
  await fleet.flotilla(`user create owner --role admin -n ${NAMESPACE} >owner.kubeconfig`)
  const flotilla = (args: string) => fleet.flotilla(`${args} -n ${NAMESPACE} --kubeconfig owner.kubeconfig`)
  await flotilla('apply -f manifests/examples/postgresql/postgresql.yaml --wait')
  await flotilla(`apply -f ${APPLICATION}/web.yaml --wait`)
  await flotilla(`expose deployment/web --host ${SITE}`)
}

/** Resolves when every host serves the site, and the client is placing orders. */
export function startSite(size?: HostSize): Promise<Site> {
  return openSite(() => openPowerHosts(size), installFleet)
}

/** Like `startSite`, on the clones of `startPowerFleet`, whose longer lease tolerates a busy test host. */
export function startClonedSite(): Promise<Site> {
  return openSite(startPowerFleet)
}

async function openSite(open: () => Promise<PowerFleet>, install?: typeof installFleet): Promise<Site> {
  const cleanups: (() => unknown)[] = []
  const dispose = async (): Promise<void> => {
    for (const cleanUp of cleanups.splice(0).reverse()) await cleanUp()
  }
  try {
    const fleet = await open()
    cleanups.push(() => fleet[Symbol.asyncDispose]())
    await install?.(fleet)
    await loadImages(fleet)

    const gateway = fleet.hosts.gateway('host1')
    const knot = await startKnot({ [SITE]: [] }, { host: gateway })
    cleanups.push(knot.stop)
    await maintainName(fleet, knot)

    const lifetimeSeconds = 90 * 86_400
    const pebble = await startPebble({ host: gateway, httpPort: 80, lifetimeSeconds, dnsServer: knot.address })
    cleanups.push(() => pebble[Symbol.asyncDispose]())
    await fleet.flotilla(`acme enable --directory ${pebble.directory} --ca-bundle ${pebble.caFile}`)
    await deployAsTenant(fleet)

    const client = new OrderClient(knot.address, pebble.root)
    cleanups.push(() => client[Symbol.dispose]())
    for (const host of HOSTS) {
      const createTable = () => client.request(fleet.address(host), 'PUT').then(() => true)
      await until(createTable, { what: `HTTPS on ${host}`, timeoutMs: CERTIFICATE_TIMEOUT_MS })
    }
    await fleet.flush()
    client.start()
    return { fleet, client, ca: pebble.root, [Symbol.asyncDispose]: dispose }
  } catch (error) {
    await dispose()
    throw error
  }
}
