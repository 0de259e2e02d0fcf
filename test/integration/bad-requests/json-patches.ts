/** JSON patches that cannot be parsed or applied. */
import { JSON_PATCH } from '../../support/api/raw-api.ts'
import { THERE } from './fixtures.ts'
import {
  conflict,
  type ExpectedStatus,
  invalidPatchResult,
  malformedPatch,
  type Row,
  rejected,
  row,
  tooLarge,
  unreadable,
} from './row.ts'

const LIST = [{ op: 'replace', path: '', value: [] }]
const operation = (title: string, operations: unknown, refused: ExpectedStatus) =>
  row(title, `PATCH ${THERE}`, { type: JSON_PATCH, body: operations }, refused)
const lacking = (op: string, field: string) =>
  rejected(`${op} operation failed to decode ${field}: operation missing ${field} field: missing value`)
const nowhere = (op: string, path: string, what = '') =>
  rejected(`${op} operation does not apply: doc is missing ${what}path: ${path}: missing value`)
const DEEP = `/${'a/'.repeat(80)}`

export const JSON_PATCHES: readonly Row[] = [
  operation('an object', {}, malformedPatch('object', '[]interface {}')),
  operation('no JSON', '[', unreadable('Unit', /couldn't get version\/kind; json parse error: /)),
  operation('a string for an operation', ['x'], malformedPatch('string', 'jsonpatch.Operation')),
  operation('no operation', [{}], rejected('Unexpected kind: unknown')),
  operation('an unknown operation', [{ op: 'spam', path: '/' }], rejected('Unexpected kind: spam')),
  operation('an inherited property as an operation', [{ op: 'constructor' }], rejected('Unexpected kind: constructor')),
  operation('no path', [{ op: 'remove' }], lacking('remove', 'path')),
  operation('an invalid JSON pointer', [{ op: 'remove', path: 'spec' }], nowhere('remove', 'spec')),
  operation('no from', [{ op: 'move', path: '/spec/x' }], lacking('move', 'from')),
  operation('a path too deep', [{ op: 'add', path: DEEP, value: 1 }], nowhere('add', DEEP)),
  operation(
    'a missing target',
    [{ op: 'remove', path: '/spec/none' }],
    rejected('Unable to remove nonexistent key: none: missing value'),
  ),
  operation('a path below a string', [{ op: 'add', path: '/kind/x', value: 1 }], nowhere('add', '/kind/x')),
  operation(
    'an index out of range',
    [{ op: 'add', path: '/metadata/managedFields/99', value: 1 }],
    rejected('Unable to access invalid index: 99: invalid index referenced'),
  ),
  operation(
    'a test that fails',
    [{ op: 'test', path: '/spec', value: {} }],
    rejected('testing value /spec failed: test failed'),
  ),
  operation(
    'a test of an inherited property',
    [{ op: 'test', path: '/constructor', value: {} }],
    rejected('testing value /constructor failed: test failed'),
  ),
  operation(
    'a move into itself',
    [{ op: 'move', from: '/spec', path: '/spec/x' }],
    nowhere('move', '/spec/x', 'destination '),
  ),
  operation('removal of the whole object', [{ op: 'remove', path: '' }], nowhere('remove', '')),
  operation(
    'a list for the object',
    LIST,
    invalidPatchResult(
      LIST,
      'the object provided is unrecognized (must be of type Unit): json: the body must be an object',
    ),
  ),
  operation(
    'a stale version',
    [{ op: 'replace', path: '/metadata/resourceVersion', value: '1' }],
    conflict('units.flotilla.dev', 'there.service'),
  ),
  operation(
    '10 001 operations',
    Array.from({ length: 10_001 }, () => ({ op: 'test', path: '', value: 1 })),
    tooLarge('The allowed maximum operations in a JSON patch is 10000, got 10001'),
  ),
  operation(
    'half done',
    [
      { op: 'replace', path: '/spec/content', value: '[Service]' },
      { op: 'remove', path: '/spec/none' },
    ],
    rejected('Unable to remove nonexistent key: none: missing value'),
  ),
]
