/** The ratcheted rules of pods and pod templates: stored objects may violate them. Messages are kube-apiserver's. */
import type { Path, Violation } from '../../kind/kind.ts'
import { type Json, recordAt, recordsAt } from '../../kind/record.ts'
import { checkLabelKey } from '../label-rules.ts'
import { checkPodAnnotations } from '../rules/docker-annotations.ts'
import { distinct, ipAddress, ruleTable } from '../rules/table.ts'
import { checkSubdomain, dnsLabel } from '../shared/names.ts'
import { checkOptional, forbidden, required, violationIf } from '../shared/violations.ts'
import { checkAppArmorAnnotations } from './apparmor.ts'
import { checkContainerFields } from './container-rules.ts'
import { checkPlacement } from './placement-rules.ts'
import { checkPodSecurity } from './security-rules.ts'
import { CONTAINER_LISTS } from './spec.ts'
import { checkVolume } from './volume-rules.ts'

/** `pod` is a Pod or a pod template; paths are relative to it. */
export function checkPodFields(pod: Json): Violation[] {
  const spec = recordAt(pod, 'spec') ?? {}
  return [
    ...checkAppArmorAnnotations(pod),
    ...checkPodAnnotations(pod),
    ...recordsAt(spec, 'volumes').flatMap((volume, at) => checkVolume(volume, ['spec', 'volumes', at])),
    ...CONTAINER_LISTS.flatMap((list) =>
      recordsAt(spec, list).flatMap((container, at) => checkContainerFields(container, ['spec', list, at], spec)),
    ),
    ...checkPlacement(spec),
    ...checkDuplicates(spec, ['spec']),
    ...checkPodSecurity(spec),
    ...checkNames(spec),
    ...checkHostnameOverride(spec),
    ...checkDns(spec),
  ]
}

const checkDuplicates = ruleTable({
  schedulingGates: distinct('name'),
  topologySpreadConstraints: distinct('topologyKey', 'whenUnsatisfiable'),
})

function checkNames(spec: Json): Violation[] {
  const check = (rule: (name: string) => string | undefined) => (field: string) =>
    checkOptional(['spec', field], spec[field], rule)
  return [
    ...['hostname', 'subdomain'].flatMap(check(dnsLabel)),
    ...['serviceAccountName', 'nodeName', 'priorityClassName', 'runtimeClassName'].flatMap(check(checkSubdomain)),
    ...recordsAt(spec, 'readinessGates').flatMap(({ conditionType }, at) =>
      checkLabelKey(['spec', 'readinessGates', at, 'conditionType'], conditionType),
    ),
    ...recordsAt(spec, 'schedulingGates').flatMap(({ name }, at) =>
      checkLabelKey(['spec', 'schedulingGates', at], name),
    ),
  ]
}

/** The kernel's limit. */
const MAX_HOSTNAME_LENGTH = 64

function checkHostnameOverride(spec: Json): Violation[] {
  const { hostnameOverride } = spec
  if (typeof hostnameOverride !== 'string') return []
  const path = ['spec', 'hostnameOverride']
  const conflicts = ['setHostnameAsFQDN', 'hostNetwork'].filter((field) => spec[field] === true)
  const violations = conflicts.map((field) => forbidden(path, `may not be specified when ${field} is true`))
  if (hostnameOverride.length > MAX_HOSTNAME_LENGTH)
    violations.push({ path, message: `may not be more than ${MAX_HOSTNAME_LENGTH} bytes`, reason: 'FieldValueTooLong' })
  return [...violations, ...violationIf(path, checkSubdomain(hostnameOverride))]
}

const MAX_NAMESERVERS = 3
const MAX_SEARCHES = 32

/** These values are written to the pod's resolv.conf and hosts file. */
function checkDns(spec: Json): Violation[] {
  const config = recordAt(spec, 'dnsConfig')
  const at = (...rest: Path) => ['spec', 'dnsConfig', ...rest]
  const [servers, searches] = [stringsAt(config, 'nameservers'), stringsAt(config, 'searches')]
  if (spec.dnsPolicy === 'None' && servers.length === 0)
    return config
      ? [
          {
            ...required(...at('nameservers')),
            message: 'must provide at least one DNS nameserver when `dnsPolicy` is None',
          },
        ]
      : [{ ...required(...at()), message: 'must provide `dnsConfig` when `dnsPolicy` is None' }]
  const atMost = (field: string, list: string[], limit: number, what: string) =>
    violationIf(at(field), list.length > limit ? `must not have more than ${limit} ${what}` : undefined)
  return [
    ...atMost('nameservers', servers, MAX_NAMESERVERS, 'nameservers'),
    ...servers.flatMap((server, index) => checkIp(at('nameservers', index), server)),
    ...atMost('searches', searches, MAX_SEARCHES, 'search paths'),
    ...searches.flatMap((domain, index) => violationIf(at('searches', index), checkSearchDomain(domain))),
    ...recordsAt(config, 'options').flatMap(({ name }, index) =>
      name ? [] : [{ ...required(...at('options', index)), message: 'must not be empty' }],
    ),
    ...recordsAt(spec, 'hostAliases').flatMap((alias, index) => [
      ...checkIp(['spec', 'hostAliases', index, 'ip'], String(alias.ip)),
      ...stringsAt(alias, 'hostnames').flatMap((name, position) =>
        violationIf(['spec', 'hostAliases', index, 'hostnames', position], checkSubdomain(name)),
      ),
    ]),
  ]
}

/** Unlike other names, a search domain may be the root, end in a dot, and contain underscores. */
function checkSearchDomain(domain: string): string | undefined {
  return domain === '.' ? undefined : checkSubdomain(domain.replace(/\.$/, '').replaceAll('_', 'a'))
}

const checkIp = (path: Path, address: string) => ipAddress(path, address, {})

function stringsAt(owner: Json | undefined, field: string): string[] {
  const list = owner?.[field]
  return Array.isArray(list) ? list.map(String) : []
}
