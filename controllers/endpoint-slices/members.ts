/**
 * An incremental index between Services and the pods and units that they select, which avoids a full scan on each
 * change.
 */
import { selects } from '../../crds/kind/label-selector.ts'

type Labels = Readonly<Record<string, string>>

export interface Labelled {
  readonly namespace: string
  readonly labels: Labels
}

export interface Members {
  /** `selector` is undefined for a Service that selects nothing. */
  setService(key: string, selector: Labels | undefined): void
  /** Returns the Services that selected the target before or select it now. `target` is undefined after a deletion. */
  setTarget(key: string, target: Labelled | undefined): ReadonlySet<string>
  /** Returns the keys of the Service's targets. */
  of(service: string): readonly string[]
}

export function createMembers(): Members {
  const selectors = new Map<string, Labels>()
  /** Services by namespace and one label of their selector. */
  const candidates = new Map<string, Set<string>>()
  const targets = new Map<string, Labelled>()
  const behind = new Map<string, Set<string>>()
  const servicesOf = new Map<string, ReadonlySet<string>>()

  const isBehind = (service: string, { namespace, labels }: Labelled): boolean =>
    service.startsWith(`${namespace}/`) && selects({ matchLabels: selectors.get(service) }, labels)
  const findServices = (target: Labelled): Set<string> => {
    const labels = Object.entries(target.labels)
    const found = labels.flatMap((label) => [...(candidates.get(`${target.namespace} ${label.join('=')}`) ?? [])])
    return new Set(found.filter((service) => isBehind(service, target)))
  }
  const forget = (service: string): void => {
    candidates.get(candidateKey(service, selectors.get(service)))?.delete(service)
    for (const target of behind.get(service) ?? [])
      servicesOf.set(target, new Set([...(servicesOf.get(target) ?? [])].filter((other) => other !== service)))
    behind.delete(service)
    selectors.delete(service)
  }
  return {
    setService: (service, selector) => {
      if (isSame(selectors.get(service), selector)) return
      forget(service)
      if (selector === undefined || Object.keys(selector).length === 0) return
      selectors.set(service, selector)
      add(candidates, candidateKey(service, selector), service)
      for (const [key, target] of targets)
        if (isBehind(service, target)) {
          add(behind, service, key)
          servicesOf.set(key, new Set(servicesOf.get(key)).add(service))
        }
    },
    setTarget: (key, target) => {
      const before = servicesOf.get(key) ?? new Set<string>()
      const now = target === undefined ? new Set<string>() : findServices(target)
      for (const service of before) if (!now.has(service)) behind.get(service)?.delete(key)
      for (const service of now) add(behind, service, key)
      if (target === undefined) for (const map of [targets, servicesOf]) map.delete(key)
      else {
        targets.set(key, target)
        servicesOf.set(key, now)
      }
      return new Set([...before, ...now])
    },
    of: (service) => [...(behind.get(service) ?? [])],
  }
}

function candidateKey(service: string, selector: Labels = {}): string {
  const [first = []] = Object.entries(selector)
  return `${service.slice(0, service.indexOf('/'))} ${first.join('=')}`
}

function add(sets: Map<string, Set<string>>, key: string, value: string): void {
  const set = sets.get(key)
  if (set) set.add(value)
  else sets.set(key, new Set([value]))
}

function isSame(one: Labels = {}, other: Labels = {}): boolean {
  const [a, b] = [Object.entries(one), Object.keys(other)]
  return a.length === b.length && a.every(([key, value]) => other[key] === value)
}
