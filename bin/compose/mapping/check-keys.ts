/** Reports the keys of a project that are not honored. Pure. */
import { isRecord } from '../../../crds/kind/record.ts'
import type { ComposeProject } from '../schema.ts'
import { EXTENSION } from './extension.ts'
import type { Findings, Reporter, SubjectKind } from './findings.ts'
import { KEY_RULES, type KeyRule } from './keys.ts'

/** Their own keys are names that the user chose. */
const NAMED_ENTRIES = ['depends_on', 'networks']
const EXTENSIBLE_KINDS: readonly SubjectKind[] = ['service', 'volume', 'network']

type RuleIndex = ReadonlyMap<string, KeyRule>

export function checkKeys(project: ComposeProject, findings: Findings): void {
  const subjects: Readonly<Record<SubjectKind, Readonly<Record<string, unknown>>>> = {
    project: { [project.name]: project.otherKeys },
    service: project.services,
    volume: project.volumes,
    network: project.networks,
    secret: project.secrets,
    config: project.configs,
  }
  for (const kind of Object.keys(subjects) as SubjectKind[]) {
    const rules = new Map(KEY_RULES[kind].flatMap((rule) => rule.keys.map((key) => [key, rule] as const)))
    for (const [name, subject] of Object.entries(subjects[kind])) {
      const report = findings.about(kind, name)
      checkObject(subject, '', rules, report)
      if (isRecord(subject) && EXTENSION in subject && !EXTENSIBLE_KINDS.includes(kind))
        report.refuse(EXTENSION, 'it belongs in a service, a volume or a network; move it there')
    }
  }
}

function checkObject(object: unknown, prefix: string, rules: RuleIndex, report: Reporter): void {
  if (!isRecord(object)) return
  for (const [key, value] of Object.entries(object))
    if (!key.startsWith('x-') && !isUnset(value)) checkKey(`${prefix}${key}`, value, rules, report)
}

function checkKey(path: string, value: unknown, rules: RuleIndex, report: Reporter): void {
  const rule = rules.get(path)
  if (rule === undefined)
    report.refuse(path, 'unknown to this version of Flotilla; remove the key, or upgrade Flotilla')
  else if (rule.treatment === 'refused') report.refuse(path, `not supported: ${rule.text}`)
  else if (rule.treatment === 'warning') report.warn(path, `ignored: ${rule.text}`)
  else if ([...rules.keys()].some((key) => key.startsWith(`${path}.`))) {
    const children = NAMED_ENTRIES.includes(path) && isRecord(value) ? Object.values(value) : [value].flat()
    for (const child of children) checkObject(child, `${path}.`, rules, report)
  }
}

/** Compose prints some empty objects that the file does not contain. */
function isUnset(value: unknown): boolean {
  return value === null || value === false || (typeof value === 'object' && Object.keys(value).length === 0)
}
