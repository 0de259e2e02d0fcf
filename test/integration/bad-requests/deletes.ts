/** Deletions, their options and conditions. */
import { NAMESPACES, UNITS } from '../../support/api/raw-api.ts'
import { CONFIG_MAPS, THERE } from './fixtures.ts'
import {
  bad,
  conflict,
  type ExpectedStatus,
  forbiddenStatus,
  invalidPart,
  notFound,
  type Row,
  row,
  unreadable,
  unsupported,
  wrong,
} from './row.ts'

const units = 'units.flotilla.dev'
const remove = (title: string, body: unknown, refused: ExpectedStatus, path = THERE): Row =>
  row(title, `DELETE ${path}`, { body }, refused)
const OPTIONS = 'DeleteOptions.meta.k8s.io'
const POLICIES = ['Foreground', 'Background', 'Orphan', 'nil']
const NO_OPTIONS = bad('the object provided is unrecognized (must be of type DeleteOptions)')

export const DELETES: readonly Row[] = [
  row('a missing object', `DELETE ${UNITS}/none.service`, {}, notFound(units, 'none.service')),
  row('a missing core object', `DELETE ${CONFIG_MAPS}/none`, {}, notFound('configmaps', 'none')),
  ...['default', 'kube-system'].map((name) =>
    row(
      `namespace ${name}`,
      `DELETE ${NAMESPACES}/${name}`,
      {},
      forbiddenStatus('namespaces', name, `namespaces "${name}" is forbidden: this namespace may not be deleted`),
    ),
  ),
  remove('options that are a list', [], bad('DeleteOptions must be an object')),
  remove('options that are a string', '"x"', bad('DeleteOptions must be an object')),
  remove('options of another kind', { kind: 'Unit' }, NO_OPTIONS),
  remove(
    'options with invalid JSON',
    '{',
    unreadable('DeleteOptions', /couldn't get version\/kind; json parse error: /),
  ),
  remove(
    'an unknown policy',
    { propagationPolicy: 'Sideways' },
    invalidPart(OPTIONS, unsupported('propagationPolicy', 'Sideways', ...POLICIES)),
  ),
  remove(
    'a policy that is a number',
    { propagationPolicy: 5 },
    invalidPart(OPTIONS, unsupported('propagationPolicy', 5, ...POLICIES)),
  ),
  row(
    'an unknown policy in the query',
    `DELETE ${THERE}?propagationPolicy=Down`,
    {},
    invalidPart(OPTIONS, unsupported('propagationPolicy', 'Down', ...POLICIES)),
  ),
  remove(
    'both orphanDependents and propagationPolicy',
    { propagationPolicy: 'Orphan', orphanDependents: true },
    invalidPart(
      OPTIONS,
      wrong('propagationPolicy', 'Orphan', 'orphanDependents and deletionPropagation cannot be both set'),
    ),
  ),
  remove(
    'a non-boolean orphanDependents',
    { orphanDependents: 'maybe' },
    bad('DeleteOptions: orphanDependents must be true or false'),
  ),
  remove('an unknown dryRun value', { dryRun: ['Some'] }, invalidPart(OPTIONS, unsupported('dryRun', ['Some'], 'All'))),
  remove('a dryRun that is a string', { dryRun: 'All' }, bad('DeleteOptions: dryRun must be a list of strings')),
  remove(
    'a non-numeric grace period',
    { gracePeriodSeconds: 'soon' },
    bad('DeleteOptions: gracePeriodSeconds must be a whole number'),
  ),
  remove(
    'a fractional grace period',
    { gracePeriodSeconds: 0.5 },
    bad('DeleteOptions: gracePeriodSeconds must be a whole number'),
  ),
  remove('preconditions that are a list', { preconditions: [] }, bad('DeleteOptions: preconditions must be an object')),
  remove(
    'a uid that is a number',
    { preconditions: { uid: 5 } },
    bad('DeleteOptions: preconditions.uid must be a string'),
  ),
  remove(
    'another uid',
    { preconditions: { uid: 'other' } },
    conflict(
      'Unit.flotilla.dev',
      'there.service',
      /the UID in the precondition \(other\) does not match the UID in record \([0-9a-f-]{36}\)\. The object might have been deleted and then recreated/,
    ),
  ),
  remove(
    'another version',
    { preconditions: { resourceVersion: '1' } },
    conflict(
      'Unit.flotilla.dev',
      'there.service',
      /the ResourceVersion in the precondition \(1\) does not match the ResourceVersion in record \(\d+\)\. The object might have been modified/,
    ),
  ),
  row(
    'a namespace with a different UID',
    'DELETE /api/v1/namespaces/ending',
    { body: { preconditions: { uid: 'other' } } },
    conflict(
      'namespaces',
      'ending',
      /Precondition failed: UID in precondition: other, UID in object meta: [0-9a-f-]{36}/,
    ),
  ),
  remove(
    'a collection with invalid options',
    { dryRun: ['Some'] },
    invalidPart(OPTIONS, unsupported('dryRun', ['Some'], 'All')),
    UNITS,
  ),
]
