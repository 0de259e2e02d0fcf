import type { Outcome } from './check.ts'
import type { Source } from './sources.ts'

interface TextRule {
  readonly applies: (path: string) => boolean
  readonly forbidden: RegExp
  readonly why: string
}

const MAX_LINES = 400

const isScript = (path: string) => /\.(?:tsx?|mjs)$/.test(path)
const isTest = (path: string) => path.endsWith('.test.ts')
/** Prose and license texts may mention constructs that are banned in code. */
const isProse = (path: string) => path.endsWith('.md') || path === 'LICENSE'
const isSetUp = (path: string) => /(?:^|\/)\.npmrc$|^\.ci\/|\.sh$/.test(path)

/** The agent's modules that write files other than its records, such as the configuration of other programs. */
const OTHER_AGENT_WRITERS: readonly string[] = [
  'cloud-config/apply.ts',
  'cloud-config/fallback.ts',
  'cloud-config/filesystem.ts',
  'cloud-config/scripts.ts',
  'compat-units/generator.ts',
  'dns/memory-records.ts',
  'machine/certificate.ts',
  'machine/disks/targets.ts',
  'network/docker/daemon.ts',
  'network/wireguard/key.ts',
  'pods/volumes/fill.ts',
  'stats/history-files.ts',
  'units/process/driver.ts',
  'units/systemd/takeover.ts',
  'volume-transfers/copy/rsync.ts',
  'volume-transfers/import/receive.ts',
]

function mustUseRecordStore(path: string): boolean {
  if (!path.startsWith('node-agent/') || path.startsWith('node-agent/records/')) return false
  return !OTHER_AGENT_WRITERS.includes(path.slice('node-agent/'.length))
}

const RULES: readonly TextRule[] = [
  {
    applies: isTest,
    forbidden: /\bawait\s+(?:sleep|delay|pause|setTimeout)\s*\(/,
    why: 'tests wait on conditions (test/support/until.ts), they do not sleep',
  },
  {
    applies: (path) => isScript(path) && !path.startsWith('test/'),
    forbidden: /\bgetPeerX509Certificate\b/,
    why: 'it leaks native memory for each connection; use readPeerCertificate',
  },
  {
    applies: mustUseRecordStore,
    forbidden: /\b(?:writeDurable|replaceSynced)\(|\bwriteFile(?:Sync)?\(.{0,120}\bJSON\.stringify\b/,
    why: 'declare a record in node-agent/records/catalog.ts, and write it with openRecord or openRecords',
  },
  { applies: isTest, forbidden: /\b\w+\.only\(/, why: 'the other tests of the file would not run' },
  {
    applies: (path) => isScript(path) && !path.startsWith('test/'),
    forbidden: /\b(?:TODO|FIXME|XXX)\b/,
    why: 'finish it, or say what does not work in an issue',
  },
  {
    applies: (path) => isScript(path) && !path.startsWith('test/'),
    forbidden: /\bsetTimeout\([^)]*\b(?:poll|loop|tick|again)\b/,
    why: 'no loops of setTimeout: node:timers/promises with a signal can be stopped',
  },
  {
    applies: (path) => isScript(path) && !path.startsWith('test/') && path !== 'lib/http/serve.ts',
    forbidden: /^import \{[^}]*\bcreateServer\b[^}]*\} from 'node:http'/,
    why: 'web pages reach what has no TLS: serve it with createPlaintextServer of lib/http/serve.ts',
  },
  {
    applies: isScript,
    // An unindented comment between two empty lines, or a doc comment that another one follows.
    forbidden: /(?<=\n\n)(?:(?:\/\/.*\n)+(?=\n)|\/\*\*.*\n(?: \*.*\n)*(?=\n|\/\*\*|import ))/,
    why: 'this comment documents no declaration: attach it to one, or move it to the top of the file',
  },
  { applies: isScript, forbidden: /^ *\.\.\.\{ /, why: 'write the properties into the enclosing object' },
  { applies: (path) => !isProse(path), forbidden: /(?:^|[^a-z])\/(?:work|root)\/[\w.]/, why: 'a path of one machine' },
  {
    applies: (path) => path === 'package-lock.json',
    forbidden: /"resolved":\s*"https?:/,
    why: 'the lock file names no registry (omit-lockfile-registry-resolved in .npmrc)',
  },
  { applies: () => true, forbidden: /^(?:<{7}|>{7}) /, why: 'resolve the merge conflict' },
  { applies: isSetUp, forbidden: /https?:\/\/(?!127\.0\.0\.1|localhost)/, why: 'set-up names no host' },
]

function lineOf(text: string, index: number): number {
  return text.slice(0, index).split('\n').length
}

function breaches({ path, text }: Source): string[] {
  return RULES.filter(({ applies }) => applies(path)).flatMap(({ forbidden, why }) => {
    const all = [...text.matchAll(new RegExp(forbidden.source, 'gm'))]
    return all.map((match) => `${path}:${lineOf(text, match.index)}: ${match[0].trim()}: ${why}`)
  })
}

/** Returns a file's header comment (after any runner directive), in which a long file justifies its length. */
function statesReason(text: string): boolean {
  const header =
    /^(?:#![^\n]*\n)?(?:\/\/ (?:ci|deadline)\b[^\n]*\n)?(?:\/\*\*?[\s\S]*?\*\/|(?:\/\/[^\n]*\n)+)/.exec(text)?.[0] ?? ''
  return /\blong(?:er)?\b/i.test(header)
}

function lengthProblem({ path, text }: Source): string[] {
  const lines = text.trimEnd().split('\n').length
  if (!isScript(path) || lines <= MAX_LINES || statesReason(text)) return []
  return [`${path}: ${lines} lines: split it, or say in its first comment why it is longer than ${MAX_LINES} lines`]
}

/** Checks every file for size limits and banned text. Pure. */
export function textRules(sources: readonly Source[]): Outcome {
  const problems = sources.flatMap((source) => [...breaches(source), ...lengthProblem(source)])
  return { problems, looked: `${sources.length} files` }
}
