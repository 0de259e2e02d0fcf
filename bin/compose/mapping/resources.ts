/** Maps a service's CPU and memory limits and reservations. Pure. */
import type { ServiceContext, ServicePart } from './context.ts'

const DEFAULT_CPU_PERIOD_US = 100_000
const BINARY_UNITS = [
  ['Gi', 2 ** 30],
  ['Mi', 2 ** 20],
  ['Ki', 2 ** 10],
] as const

export function mapResources({ service }: ServiceContext): ServicePart {
  const { limits = {}, reservations = {} } = service.deploy?.resources ?? {}
  const quotaCores = (service.cpu_quota ?? 0) / (service.cpu_period || DEFAULT_CPU_PERIOD_US)
  const limited = toQuantities(limits.cpus || service.cpus || quotaCores, limits.memory || service.mem_limit)
  const reserved = toQuantities(reservations.cpus, reservations.memory || service.mem_reservation)
  // A request defaults to its limit, and a project whose limits exceed one machine would then not be scheduled.
  const unreserved = Object.fromEntries(Object.keys(limited).map((resource) => [resource, '0']))
  const requests = { ...unreserved, ...reserved }
  if (Object.keys(requests).length === 0) return {}
  return { container: { resources: { ...(Object.keys(limited).length > 0 && { limits: limited }), requests } } }
}

/** Zero and negative amounts mean unlimited. */
function toQuantities(cores = 0, bytes = 0): Record<string, string> {
  const millicores = Math.max(1, Math.round(cores * 1_000))
  return {
    ...(cores > 0 && { cpu: millicores % 1_000 === 0 ? String(millicores / 1_000) : `${millicores}m` }),
    ...(bytes > 0 && { memory: toByteQuantity(bytes) }),
  }
}

export function toByteQuantity(bytes: number): string {
  const [suffix, factor] = BINARY_UNITS.find(([, size]) => bytes % size === 0) ?? ['', 1]
  return `${bytes / factor}${suffix}`
}
