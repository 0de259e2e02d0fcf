/** Checks, as part of a dry run, that the server would also accept the opposite update. */
import type { ApiObject } from '../../crds/kind/kind.ts'
import { IRREVERSIBLE } from '../../lib/client/history.ts'
import { type AdmissionPlugin, type AdmissionTarget, admitWrite, createAdmission } from './admission.ts'
import { StatusError } from './errors.ts'
import { prepareUpdate } from './prepare.ts'

/** Throws 422 if validation, admission or the escalation check would reject the update from `after` to `before`. */
export async function checkRevert(
  plugins: readonly AdmissionPlugin[],
  target: AdmissionTarget,
  before: ApiObject,
  after: ApiObject,
): Promise<void> {
  if (!target.options.checksRevert || target.options.viaSubresource !== undefined) return
  const prepare = (object: ApiObject) => prepareUpdate(target.kind, after, object, undefined)
  const admission = createAdmission(plugins, target, { previous: after, prepare })
  try {
    const { object } = await admitWrite(admission, target, prepare(structuredClone(before)), after)
    target.options.guard?.(after, object)
  } catch (error) {
    if (!(error instanceof StatusError) || error.status.code >= 500) throw error
    throw new StatusError(422, IRREVERSIBLE, `the server would reject the previous version: ${error.message}`, {})
  }
}
