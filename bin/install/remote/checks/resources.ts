/** Checks disk space, address ranges and clocks. Pure. */
import { humanDuration } from '../../../../crds/kind/age.ts'
import { type Ipv4Range, overlap, rangeText } from '../../../../crds/subnet/ipv4-range.ts'
import { DEFAULT_SERVICE_RANGE } from '../../../../crds/subnet/service-range.ts'
import { conflictsWith } from '../../../../lib/os/host-networks.ts'
import type { ExaminedHost } from './facts.ts'
import { commandBlock, error, type Finding, type Problem, warning } from './finding.ts'
import type { FleetState } from './fleet-state.ts'
import type { Observations } from './probes.ts'

const MIB = 1024 * 1024
/** Debian's Docker, containerd and runc. */
const DOCKER_MIB = 300
/** etcd preallocates two log files of 64 MB. */
const ETCD_MIB = 200
const LOW_SPACE_MIB = 1024
/** `flotilla status` reports a larger difference as a problem. */
const NOTABLE_SKEW_MS = 30_000
/** Certificates are backdated by this much. */
const MAX_SKEW_MS = 300_000
/** A machine that was removed may still have the pod network on these links. */
const POD_NETWORK_LINKS = /^(?:flannel\.|flotilla|vethflotilla|docker0)/

export function checkDisk({ deb, facts, becomesServer, becomesMachine }: ExaminedHost): Problem[] {
  if (!becomesMachine && !becomesServer) return []
  const dockerMiB = facts.packages['docker.io']?.isInstalled === false ? DOCKER_MIB : 0
  const packageMiB = deb ? Math.ceil((deb.sizeBytes + deb.installedBytes) / MIB) : 0
  const dataMiB = packageMiB + (becomesServer ? ETCD_MIB : 0)
  const needs = { '/usr': deb ? packageMiB + dockerMiB : 0, '/var/lib': dataMiB, '/var/tmp': packageMiB }
  const remedy = 'Free some space, or enlarge the file system.'
  for (const [path, neededMiB] of Object.entries(needs)) {
    const freeMiB = facts.freeMiB.get(path)
    if (freeMiB !== undefined && freeMiB < neededMiB)
      return [error(`the disk is full: ${path} needs ${neededMiB} MiB of free space, but has ${freeMiB} MiB`, remedy)]
  }
  const freeMiB = facts.freeMiB.get('/var/lib') ?? LOW_SPACE_MIB
  return freeMiB < LOW_SPACE_MIB ? [warning(`/var/lib has only ${freeMiB} MiB for images and volumes`, remedy)] : []
}

export function checkRanges(host: ExaminedHost, hosts: readonly ExaminedHost[], fleet: FleetState): Problem[] {
  if (!host.becomesMachine) return []
  const { isNew, podRange } = fleet
  const serviceRange = fleet.serviceRange ?? (isNew ? predictServiceRange(hosts) : undefined)
  const problems: Problem[] = []
  const renumber = 'Remove that network from the host, or give it other addresses.'
  const pods = podRange && describeOverlap(host, podRange)
  if (pods) problems.push(error(`the pod network ${pods}`, isNew ? 'Pass another range with --pod-cidr.' : renumber))
  const services = serviceRange && describeOverlap(host, serviceRange)
  if (services) {
    // The agent works around this overlap, but only a new fleet can still avoid it.
    const cause = `the Service range ${services}`
    problems.push(isNew ? error(cause, 'Pass another range with --service-cidr.') : warning(cause, renumber))
  }
  return problems
}

/** The first server avoids the default range only if its own host uses it. */
function predictServiceRange([first]: readonly ExaminedHost[]): Ipv4Range | undefined {
  const { range } = DEFAULT_SERVICE_RANGE
  return first?.facts.networks.some((used) => overlap(range, used.range)) ? undefined : range
}

function describeOverlap({ facts, host }: ExaminedHost, range: Ipv4Range): string | undefined {
  const foreign = facts.networks.filter(({ link }) => host.machineName === undefined || !POD_NETWORK_LINKS.test(link))
  const network = foreign.find((used) => conflictsWith(range, used))
  return network && `${rangeText(range)} overlaps ${rangeText(network.range)}, which this host uses on ${network.link}`
}

/** Compares the listed hosts with the median of all clocks, including the workstation's. */
export function checkClocks({ reports }: Observations): Finding[] {
  const offsets = [0, ...[...reports.values()].map(({ clockOffsetMs }) => clockOffsetMs)].toSorted((a, b) => a - b)
  const lower = offsets[Math.floor((offsets.length - 1) / 2)] ?? 0
  const upper = offsets[Math.floor(offsets.length / 2)] ?? 0
  const medianMs = Math.abs(lower) < Math.abs(upper) ? lower : upper
  const remedy = commandBlock('If its clock is the wrong one, run on it as root', [
    'timedatectl set-ntp true || apt-get -y install systemd-timesyncd',
  ])
  return [...reports].flatMap(([node, { clockOffsetMs }]) => {
    const skewMs = Math.abs(clockOffsetMs - medianMs)
    if (skewMs <= NOTABLE_SKEW_MS) return []
    const direction = clockOffsetMs > medianMs ? 'ahead of' : 'behind'
    const cause = `its clock is ${humanDuration(skewMs)} ${direction} ${reports.size > 1 ? 'the others' : "this workstation's"}`
    const report = node.newPorts.length > 0 && skewMs > MAX_SKEW_MS ? error : warning
    return { host: node.label, ...report(cause, ...remedy) }
  })
}
