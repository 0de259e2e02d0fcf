/** The items about hardware and installation. */

import { ALLOW_OVERLAP_ANNOTATION } from '../../../crds/keys/network.ts'
import { overlap, parseRange } from '../../../crds/subnet/ipv4-range.ts'
import { publishedServiceRange, SERVICE_RANGE_OVERLAP } from '../../../crds/subnet/service-range.ts'
import { readSubnets } from '../../../lib/domain/network/subnet-network.ts'

// biome-ignore lint/correctness/useImportExtensions: the rule expects the extension of the declaration file
import { findSupportProblem } from '../../../lib/os/node-support.mjs'
import type { Facts } from '../facts.ts'
import type { Hardware, Host } from '../hosts.ts'
import {
  ADD_MACHINE_COMMAND,
  about,
  defineItem,
  exempt,
  type Finding,
  failed,
  type Item,
  judgeEach,
  UPGRADE,
  unknown,
} from '../item.ts'
import { execOn } from '../remedies.ts'

export const HOST_FACTS = ['hosts', 'announcedServers'] as const

/** The sizes in docs/getting-started/requirements.md. An inspected server is also a machine. */
const MACHINE: Hardware = { cores: 1, memoryGiB: 1, diskGiB: 10 }
const SMALL_FLEET_SERVER: Hardware = { cores: 2, memoryGiB: 3, diskGiB: 30 }
const LARGE_FLEET_SERVER: Hardware = { cores: 2, memoryGiB: 5, diskGiB: 50 }
const SMALL_FLEET_MACHINES = 10
/** The kernel, other partitions and decimal units take the rest of an advertised size. */
const USABLE_SHARE = 0.85

/** Also reports the servers that no agent can inspect. */
export function judgeHosts(
  { hosts, announcedServers }: Pick<Facts, (typeof HOST_FACTS)[number]>,
  judge: (host: Host, name: string) => Finding | undefined,
): Finding[] {
  const findings = judgeEach(hosts, judge)
  const possibleServers = [...hosts.values()].filter((host) => 'error' in host || host.value.isServer)
  if (possibleServers.length >= Math.max(1, announcedServers)) return findings
  return [...findings, ...about('servers', unknown('a server that is not also a machine cannot be inspected'))]
}

export function usesSystemImages(machines: Facts['machines'], name: string): boolean {
  return machines.some(({ metadata, status }) => metadata.name === name && status?.update?.engine === 'rauc')
}

const hardware = defineItem({
  id: 'hardware',
  title: 'Hosts have the recommended size',
  needs: HOST_FACTS,
  judge: (facts) =>
    judgeHosts(facts, ({ hardware: actual, isServer }, name) => {
      if (actual === undefined) return unknown('the size of the host could not be read')
      const serverSize = facts.hosts.size > SMALL_FLEET_MACHINES ? LARGE_FLEET_SERVER : SMALL_FLEET_SERVER
      const shortfalls = listShortfalls(actual, isServer ? serverSize : MACHINE)
      if (shortfalls.length === 0) return undefined
      const add = isServer ? `${ADD_MACHINE_COMMAND} --server` : ADD_MACHINE_COMMAND
      return failed(
        `only ${shortfalls.join(', ')}; enlarge ${name}, or replace it`,
        add,
        `flotilla machine remove ${name}`,
      )
    }),
})

function listShortfalls(actual: Hardware, wanted: Hardware): string[] {
  const compare = (field: keyof Hardware, unit: string): string[] =>
    actual[field] < wanted[field] * USABLE_SHARE
      ? [`${Number(actual[field].toFixed(1))} of ${wanted[field]} ${unit}`]
      : []
  return [...compare('cores', 'cores'), ...compare('memoryGiB', 'GiB of memory'), ...compare('diskGiB', 'GiB of disk')]
}

const services = defineItem({
  id: 'services',
  title: 'Flotilla is installed, and starts at boot',
  needs: HOST_FACTS,
  judge: (facts) =>
    judgeHosts(facts, ({ isInstalled, disabledServices }, name) => {
      if (!isInstalled)
        return failed(
          'run by "flotilla up" or by hand; install a fleet on hosts of its own',
          'flotilla machine init --kubeconfig FILE root@HOST1 root@HOST2 root@HOST3',
        )
      if (disabledServices.length === 0) return undefined
      return failed(
        `${disabledServices.join(', ')} would not start after a reboot`,
        execOn(name, `systemctl enable ${disabledServices.join(' ')}`),
      )
    }),
})

const nodeRelease = defineItem({
  id: 'nodejs',
  title: 'Hosts run a maintained LTS release of Node.js',
  needs: [...HOST_FACTS, 'machines', 'now'],
  judge: (facts) =>
    judgeHosts(facts, ({ nodeVersion }, name) => {
      if (nodeVersion === undefined) return unknown('the Node.js version of flotilla-agent.service could not be read')
      const problem = findSupportProblem(nodeVersion, facts.now)
      if (problem === undefined) return undefined
      if (usesSystemImages(facts.machines, name))
        return failed(`Node.js ${nodeVersion} ${problem}; release a new system image, as in docs/operations/os.md`)
      return failed(`Node.js ${nodeVersion} ${problem}; rebuild with "npm run package -- --node PATH"`, UPGRADE)
    }),
})

const SYNCHRONIZE = "sh -c 'timedatectl set-ntp true || apt-get -y install systemd-timesyncd'"

const clocks = defineItem({
  id: 'clocks',
  title: 'Clocks are synchronized',
  needs: [...HOST_FACTS, 'clocks'],
  judge(facts) {
    const findings = judgeHosts(facts, ({ isClockSynchronized }, name) => {
      if (isClockSynchronized === undefined) return unknown('timedatectl reports no state')
      return isClockSynchronized
        ? undefined
        : failed('the clock is not synchronized with a time server', execOn(name, SYNCHRONIZE))
    })
    const { cause } = facts.clocks
    if (cause === undefined) return findings
    const isSkewed = cause.reason === 'ClockSkew'
    return [
      ...findings,
      isSkewed ? failed(cause.message, `flotilla exec MACHINE -- ${SYNCHRONIZE}`) : unknown(cause.message),
    ]
  },
})

const machineIds = defineItem({
  id: 'machine-ids',
  title: 'Machine IDs are unique',
  needs: ['machines'],
  judge({ machines }) {
    const oldestFirst = machines.toSorted((a, b) =>
      (a.metadata.creationTimestamp ?? '').localeCompare(b.metadata.creationTimestamp ?? ''),
    )
    return oldestFirst.flatMap(({ metadata: { name }, status }) => {
      if (!status?.machineID) return about(name, unknown('no machine ID was reported'))
      const original = oldestFirst.find((other) => other.status?.machineID === status.machineID)?.metadata.name
      if (original === name) return []
      const replaceId = execOn(name, "sh -c 'systemd-id128 new >/etc/machine-id; rm -f /var/lib/dbus/machine-id'")
      return about(
        name,
        failed(`the same machine ID as ${original}`, replaceId, { prefix: 'flotilla reboot', args: [name] }),
      )
    })
  },
})

const addressRanges = defineItem({
  id: 'address-ranges',
  title: "The ranges of Pods and Services overlap no machine's networks",
  needs: ['machines', 'subnets', 'services'],
  judge(facts) {
    const api = facts.services.find(
      ({ metadata }) => metadata.namespace === 'default' && metadata.name === 'kubernetes',
    )
    const serviceCidr = publishedServiceRange(api)?.cidr
    if (serviceCidr === undefined) return [unknown('the Service "kubernetes" does not publish the Service range')]
    const podCidr = readSubnets(facts.subnets).root?.spec.cidr
    return facts.machines.flatMap((machine) => about(machine.metadata.name, judgeRanges(machine, podCidr, serviceCidr)))
  },
})

function judgeRanges(
  { metadata, status }: Facts['machines'][number],
  podCidr: string | undefined,
  serviceCidr: string,
): Finding | undefined {
  const { networks, conditions = [] } = status ?? {}
  if (networks === undefined) return unknown('the agent does not report its networks')
  const used = networks.flatMap((network) => parseRange(network) ?? [])
  const isUsed = (cidr = ''): boolean => {
    const range = parseRange(cidr)
    return range !== undefined && used.some((other) => overlap(range, other))
  }
  const conflict = (range: string): Finding =>
    failed(
      `a network of the host overlaps ${range}; renumber that network, or remove the machine`,
      `flotilla machine remove ${metadata.name}`,
    )
  if (isUsed(podCidr)) return conflict(`the pod network ${podCidr}`)
  // The condition also covers routes and gateways.
  if (!isUsed(serviceCidr) && !conditions.some(({ reason }) => reason === SERVICE_RANGE_OVERLAP)) return undefined
  const isAllowed = metadata.annotations?.[ALLOW_OVERLAP_ANNOTATION] === 'true'
  return isAllowed
    ? exempt('an annotation allows the overlap with the Service range')
    : conflict(`the Service range ${serviceCidr}`)
}

const liveRestore = defineItem({
  id: 'live-restore',
  title: 'Pods keep running while Docker restarts',
  needs: ['dockerDaemons'],
  judge: ({ dockerDaemons }) =>
    judgeEach(dockerDaemons, (docker) => {
      if (docker === undefined) return exempt('Docker is not installed')
      if (!docker.isResponding) return unknown('Docker does not respond')
      if (docker.hasLiveRestore) return undefined
      if (docker.isInSwarm)
        return failed(
          'Docker does not support live-restore in Swarm mode; leave the swarm first',
          'flotilla machine live-restore',
        )
      return failed("Docker's live-restore is off", 'flotilla machine live-restore')
    }),
})

export const HOST_ITEMS: readonly Item[] = [
  hardware,
  services,
  nodeRelease,
  clocks,
  machineIds,
  addressRanges,
  liveRestore,
]
