/** The ratcheted rules of pods and pod templates: stored objects may violate them. Messages are kube-apiserver's. */
import { isIP } from 'node:net'
import type { Violation } from '../../kind.ts'
import { recordAt, recordsAt } from '../built-in.ts'
import { checkLabelKey } from '../label-rules.ts'
import { checkSubdomain, dnsLabel } from '../names.ts'
import { because, forbidden, optionalOneOf, required } from '../violations.ts'
import { checkAppArmorAnnotations } from './apparmor.ts'
import { checkPlacement } from './placement-rules.ts'
import { checkContainerSecurity, checkPodSecurity, checkRelativePath } from './security-rules.ts'
import { CONTAINER_LISTS } from './spec.ts'

type Json = Record<string, unknown>
type Path = Violation['path']

/** `pod` is a Pod or a pod template; paths are relative to it. */
export function checkPodFields(pod: Json): Violation[] {
  const spec = recordAt(pod, 'spec') ?? {}
  return [
    ...checkAppArmorAnnotations(pod),
    ...recordsAt(spec, 'volumes').flatMap((volume, at) => checkVolume(volume, ['spec', 'volumes', at])),
    ...CONTAINER_LISTS.flatMap((list) =>
      recordsAt(spec, list).flatMap((container, at) => checkContainerFields(container, ['spec', list, at], spec)),
    ),
    ...checkPlacement(spec),
    ...checkPodSecurity(spec),
    ...checkNames(spec),
    ...checkDns(spec),
  ]
}

function checkNames(spec: Json): Violation[] {
  const check = (rule: (name: string) => string | undefined) => (field: string) =>
    spec[field] ? because(['spec', field], rule(String(spec[field]))) : []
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
    because(at(field), list.length > limit ? `must not have more than ${limit} ${what}` : undefined)
  return [
    ...atMost('nameservers', servers, MAX_NAMESERVERS, 'nameservers'),
    ...servers.flatMap((server, index) => checkIp(at('nameservers', index), server)),
    ...atMost('searches', searches, MAX_SEARCHES, 'search paths'),
    ...searches.flatMap((domain, index) => because(at('searches', index), checkSearchDomain(domain))),
    ...recordsAt(config, 'options').flatMap(({ name }, index) =>
      name ? [] : [{ ...required(...at('options', index)), message: 'must not be empty' }],
    ),
    ...recordsAt(spec, 'hostAliases').flatMap((alias, index) => [
      ...checkIp(['spec', 'hostAliases', index, 'ip'], String(alias.ip)),
      ...stringsAt(alias, 'hostnames').flatMap((name, position) =>
        because(['spec', 'hostAliases', index, 'hostnames', position], checkSubdomain(name)),
      ),
    ]),
  ]
}

/** Unlike other names, a search domain may be the root, end in a dot, and contain underscores. */
function checkSearchDomain(domain: string): string | undefined {
  return domain === '.' ? undefined : checkSubdomain(domain.replace(/\.$/, '').replaceAll('_', 'a'))
}

function checkIp(path: Path, address: string): Violation[] {
  return because(path, isIP(address) ? undefined : 'must be a valid IP address, (e.g. 10.9.8.7 or 2001:db8::ffff)')
}

function stringsAt(owner: Json | undefined, field: string): string[] {
  const list = owner?.[field]
  return Array.isArray(list) ? list.map(String) : []
}

function checkContainerFields(container: Json, path: Path, spec: Json): Violation[] {
  const isPrivileged = recordAt(container, 'securityContext')?.privileged === true
  return [
    ...recordsAt(container, 'ports').flatMap(({ hostPort, containerPort }, at) =>
      spec.hostNetwork && hostPort && hostPort !== containerPort
        ? because([...path, 'ports', at, 'hostPort'], 'must match `containerPort` when `hostNetwork` is true')
        : [],
    ),
    ...recordsAt(container, 'volumeMounts').flatMap((mount, at) =>
      checkMount(mount, [...path, 'volumeMounts', at], isPrivileged),
    ),
    ...checkContainerSecurity(container, path, spec),
  ]
}

function checkMount(mount: Json, path: Path, isPrivileged: boolean): Violation[] {
  const { subPath, subPathExpr, mountPropagation, recursiveReadOnly } = mount
  const at = (field: string) => [...path, field]
  const violations = [
    ...because(at('subPath'), String(subPath).startsWith('/') ? 'must be a relative path' : undefined),
    ...checkRelativePath(at('subPathExpr'), String(subPathExpr ?? '')),
    ...because(
      at('subPathExpr'),
      subPath && subPathExpr ? 'subPathExpr and subPath are mutually exclusive' : undefined,
    ),
    ...optionalOneOf(at('mountPropagation'), mountPropagation, ['Bidirectional', 'HostToContainer', 'None']),
    ...optionalOneOf(at('recursiveReadOnly'), recursiveReadOnly, ['Disabled', 'Enabled', 'IfPossible']),
  ]
  if (mountPropagation === 'Bidirectional' && !isPrivileged)
    violations.push(
      forbidden(at('mountPropagation'), 'Bidirectional mount propagation is available only to privileged containers'),
    )
  if (recursiveReadOnly !== undefined && recursiveReadOnly !== 'Disabled' && !mount.readOnly)
    violations.push(forbidden(at('recursiveReadOnly'), 'may only be specified when readOnly is true'))
  return violations
}

const HOST_PATH_TYPES = [
  '',
  'BlockDevice',
  'CharDevice',
  'Directory',
  'DirectoryOrCreate',
  'File',
  'FileOrCreate',
  'Socket',
]
const FILE_SOURCES = ['configMap', 'secret', 'downwardAPI']
const MAX_MODE = 0o777

function checkVolume(volume: Json, path: Path): Violation[] {
  const checkSources = (owner: Json, at: Path) =>
    FILE_SOURCES.flatMap((source) => checkFiles(recordAt(owner, source), [...at, source]))
  const projected = recordAt(volume, 'projected')
  return [
    ...optionalOneOf([...path, 'hostPath', 'type'], recordAt(volume, 'hostPath')?.type, HOST_PATH_TYPES),
    ...checkSources(volume, path),
    ...checkFiles(projected, [...path, 'projected']),
    ...recordsAt(projected, 'sources').flatMap((source, at) =>
      checkSources(source, [...path, 'projected', 'sources', at]),
    ),
  ]
}

function checkFiles(source: Json | undefined, path: Path): Violation[] {
  return [
    ...checkMode([...path, 'defaultMode'], source?.defaultMode),
    ...recordsAt(source, 'items').flatMap((item, at) => [
      ...(item.path
        ? checkRelativePath([...path, 'items', at, 'path'], String(item.path))
        : [required(...path, 'items', at, 'path')]),
      ...checkMode([...path, 'items', at, 'mode'], item.mode),
    ]),
  ]
}

function checkMode(path: Path, mode: unknown): Violation[] {
  const isValid = typeof mode !== 'number' || (mode >= 0 && mode <= MAX_MODE)
  return isValid ? [] : [{ path, message: 'must be a number between 0 and 0777 (octal), both inclusive' }]
}
