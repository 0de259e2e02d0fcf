/** Checks the programs that a host has, or would get from apt. Pure. */
import { checkVersionStep } from '../../../../api-server/managed-etcd/binary.ts'
import { compareReleases } from '../packages.ts'
import type { ExaminedHost, PackageName, PackageVersion } from './facts.ts'
import { commandBlock, error, type Problem, warning } from './finding.ts'
import type { FleetState } from './fleet-state.ts'
import { describeIngressExclusion, servesIngress } from './ports.ts'

const MIN_ETCD = '3.4'
const MIN_DOCKER = '20.10'
const MIN_HAPROXY = '2.6'
/** Suggested if no other server determines the version. */
const DEFAULT_ETCD = '3.5.21'

export function checkSoftware(host: ExaminedHost, hosts: readonly ExaminedHost[], fleet: FleetState): Problem[] {
  const problems = host.becomesServer ? checkEtcd(host, findClusterVersion(hosts, fleet)) : []
  if (!host.becomesMachine) return problems
  problems.push(...checkDocker(host), ...checkHaproxy(host))
  if (fleet.backend === 'wireguard') problems.push(...checkWireguard(host))
  if (host.facts.hasAptFailed)
    problems.push(
      warning('not all versions were checked, because "apt-get update" fails', 'Run it on the host to see why.'),
    )
  return problems
}

/** That of the oldest member. In a new fleet, the first server determines it. */
function findClusterVersion(hosts: readonly ExaminedHost[], { etcdMembers }: FleetState): string | undefined {
  const [oldest] = etcdMembers.flatMap(({ version }) => version ?? []).toSorted(compareReleases)
  return oldest ?? hosts.flatMap(({ facts }) => facts.packages['etcd-server']?.version ?? []).find(isSupportedEtcd)
}

function isSupportedEtcd(version: string): boolean {
  return version.startsWith('3.') && compareReleases(version, MIN_ETCD) >= 0
}

function checkEtcd({ facts, host }: ExaminedHost, clusterVersion: string | undefined): Problem[] {
  const cause = findEtcdMismatch(facts.packages['etcd-server'], clusterVersion)
  if (cause === undefined) return []
  const version = clusterVersion ?? DEFAULT_ETCD
  const release = `etcd-v${version}-linux-${host.architecture}`
  const url = `https://github.com/etcd-io/etcd/releases/download/v${version}/${release}.tar.gz`
  const commands = [
    'command -v curl || { apt-get update && apt-get -y install curl ca-certificates; } </dev/null',
    `curl -fsSL ${url} | tar -xz -C /usr/local/bin --no-same-owner --strip-components=1 ${release}/etcd`,
  ]
  return [error(cause, ...commandBlock(`To install etcd's own release ${version}, run on it as root`, commands))]
}

function findEtcdMismatch(etcd: PackageVersion | undefined, clusterVersion: string | undefined): string | undefined {
  if (etcd === undefined) return 'a server needs etcd, and apt has no etcd-server'
  const found = describeVersion('etcd', etcd)
  if (!isSupportedEtcd(etcd.version)) return `${found}, but a server needs ${MIN_ETCD} or a newer 3.x`
  if (clusterVersion === undefined || checkVersionStep(clusterVersion, etcd.version) === undefined) return undefined
  return `${found}, which cannot join servers with etcd ${clusterVersion}`
}

function checkDocker({ facts }: ExaminedHost): Problem[] {
  if (facts.hasDockerSnap) {
    const remedy = commandBlock('To remove it, with its containers and volumes, run on it as root', [
      'snap remove docker',
    ])
    return [
      error("it has Docker's snap, which cannot mount the volumes of Pods and conflicts with apt's Docker", ...remedy),
    ]
  }
  const docker = facts.packages['docker.io']
  if (docker === undefined || compareReleases(docker.version, MIN_DOCKER) >= 0) return []
  const cause = `${describeVersion('Docker', docker)}, but Pods need ${MIN_DOCKER} or newer`
  return [error(cause, 'Install a newer docker.io or docker-ce on it.')]
}

function checkHaproxy(host: ExaminedHost): Problem[] {
  const { haproxy } = host.facts.packages
  if (haproxy === undefined || !servesIngress(host) || compareReleases(haproxy.version, MIN_HAPROXY) >= 0) return []
  const cause = `${describeVersion('HAProxy', haproxy)}, so it cannot serve an Ingress`
  return [warning(cause, `Install HAProxy ${MIN_HAPROXY} or newer on it.`, describeIngressExclusion(host))]
}

function checkWireguard({ facts }: ExaminedHost): Problem[] {
  if (!facts.hasKernelWireguard && !facts.hasTun) {
    const cause = 'the fleet uses WireGuard, but this host has neither the kernel module nor /dev/net/tun'
    return [
      error(cause, "Boot the distribution's kernel. For a container, enable TUN in its settings at the provider."),
    ]
  }
  const needed: PackageName[] = facts.hasKernelWireguard ? ['wireguard-tools'] : ['wireguard-tools', 'wireguard-go']
  const missing = needed.filter((name) => facts.packages[name] === undefined)
  if (missing.length === 0) return []
  const cause = `the fleet uses WireGuard, and apt has no ${missing.join(' or ')}`
  return [error(cause, `Add the distribution's repository to its apt sources; on Ubuntu, include "universe".`)]
}

function describeVersion(program: string, { version, isInstalled }: PackageVersion): string {
  return `${isInstalled ? 'it has' : 'apt would install'} ${program} ${version}`
}
