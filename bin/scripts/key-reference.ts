/** Renders docs/reference/keys.md from the declarations in crds/keys. */
import type { KeyDeclaration, UndoRule } from '../../crds/keys/declaration.ts'
import { TEXT_FORMATS, type ValueFormat } from '../../crds/keys/formats.ts'
import { KEYS_BY_SUBJECT } from '../../crds/keys/index.ts'

const INTRODUCTION = [
  '# Annotation and label reference',
  "These are all annotations, labels, finalizers and other names that Flotilla defines under `flotilla.dev`. A **public** key [keeps its name](stability.md). An internal key is listed to explain what you see on an object; a release may change or remove it. For a boolean, the description gives the meaning of `true`. A pod's keys can be set in its template.",
  'The column "undo" shows what [`flotilla undo`](history.md#what-undo-does) does with the key:',
  [
    '| undo | on an existing object | on a deleted object |',
    '|---|---|---|',
    '| restored | the earlier value returns | the earlier value returns |',
    '| kept | the current value stays | the earlier value returns |',
    '| never restored | the current value stays | the new object lacks it |',
  ].join('\n'),
  "The column is empty if the object has no history, or the key is not part of an object's metadata.",
]

const COLUMNS = ['key', 'stability', 'type', 'on', 'value', 'written by', 'undo', 'description']

const UNDO_TERMS: Readonly<Record<UndoRule, string>> = {
  restore: 'restored',
  keep: 'kept',
  forget: 'never restored',
  none: '',
}

function describeFormat(format: ValueFormat): string {
  if (typeof format !== 'string') return format.map((choice) => `\`${choice}\``).join(', ')
  if (format === 'json') return 'JSON'
  return format === 'text' ? format : TEXT_FORMATS[format].description
}

function listCells({ key, isPublic, type, on, value, writers, undo = 'none', description }: KeyDeclaration): string[] {
  return [
    `\`${key.endsWith('/') ? `${key}NAME` : key}\``,
    isPublic ? '**public**' : 'internal',
    type,
    on.join(', '),
    value === undefined ? '' : describeFormat(value),
    writers.join(', '),
    UNDO_TERMS[undo],
    description,
  ]
}

function formatTable(declarations: readonly KeyDeclaration[]): string {
  const publicFirst = declarations.toSorted(
    (a, b) => Number(b.isPublic ?? false) - Number(a.isPublic ?? false) || a.key.localeCompare(b.key, 'en'),
  )
  const [header, ...rows] = [COLUMNS, ...publicFirst.map(listCells)].map((cells) => `| ${cells.join(' | ')} |`)
  return [header, `|${'---|'.repeat(COLUMNS.length)}`, ...rows].join('\n')
}

export function keySections(): string[] {
  const subjects = Object.entries(KEYS_BY_SUBJECT).map(([title, keys]) => `## ${title}\n\n${formatTable(keys)}`)
  return [...INTRODUCTION, ...subjects]
}
