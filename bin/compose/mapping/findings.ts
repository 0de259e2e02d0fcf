/** Collects warnings and refusals. One that applies to several services is reported once, with all their names. */

export type SubjectKind = 'service' | 'volume' | 'network' | 'secret' | 'config' | 'project'

/** Reports the keys of one service, volume, network, secret or config. Messages never contain environment values. */
export interface Reporter {
  warn(key: string, message: string): void
  /** The message includes a remedy. */
  refuse(key: string, message: string): void
}

export interface Findings {
  about(kind: SubjectKind, name: string): Reporter
  warnings(): string[]
  refusals(): string[]
}

interface Finding {
  readonly kind: SubjectKind
  readonly text: string
  readonly names: Set<string>
}

export function createFindings(): Findings {
  const warnings = new Map<string, Finding>()
  const refusals = new Map<string, Finding>()
  return {
    about: (kind, name) => ({
      warn: (key, message) => addFinding(warnings, kind, name, `${key}: ${message}`),
      refuse: (key, message) => addFinding(refusals, kind, name, `${key}: ${message}`),
    }),
    warnings: () => [...warnings.values()].map(formatFinding),
    refusals: () => [...refusals.values()].map(formatFinding),
  }
}

function addFinding(findings: Map<string, Finding>, kind: SubjectKind, name: string, text: string): void {
  const id = `${kind} ${text}`
  const finding = findings.get(id) ?? { kind, text, names: new Set() }
  finding.names.add(name)
  findings.set(id, finding)
}

function formatFinding({ kind, text, names }: Finding): string {
  return `${kind}${names.size > 1 ? 's' : ''} ${[...names].join(', ')}: ${text}`
}
