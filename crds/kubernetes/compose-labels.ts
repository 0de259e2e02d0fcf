/** Marks the objects that were generated from a Compose project. */
import { ONE_OFF_LABEL } from '../keys/compose.ts'

/** On the pods and objects of one service. Its value is the service's name as the file spells it. */
export const SERVICE_LABEL = 'app.kubernetes.io/name'
export const MANAGED_BY_LABEL = 'app.kubernetes.io/managed-by'
export const MANAGED_BY = 'flotilla-compose'
/** Exists in every fleet and is empty, so it stands in for a namespace that must not be created before the checks. */
export const STAND_IN_NAMESPACE = 'kube-public'

interface LabeledObject {
  readonly metadata: { readonly labels?: Readonly<Record<string, string>> | undefined }
}

/** The Secret with the revision that `flotilla compose rollback` restores. */
export const HISTORY_SECRET = 'flotilla-compose-history'
/** The entry of that Secret. Another format needs another key. */
export const HISTORY_KEY = 'v1.json.gz'

export function isComposeObject({ metadata }: LabeledObject): boolean {
  return metadata.labels?.[MANAGED_BY_LABEL] === MANAGED_BY
}

/** Excludes the objects of `compose run`, whose command must never run twice. */
export function isServiceObject(object: LabeledObject): boolean {
  return isComposeObject(object) && object.metadata.labels?.[ONE_OFF_LABEL] === undefined
}

/** Whether a selector matches only pods of Compose projects. Those of `flotilla expose service/NAME` do too. */
export function selectsComposePods(matchLabels: Readonly<Record<string, string>> | undefined): boolean {
  return matchLabels?.[MANAGED_BY_LABEL] === MANAGED_BY
}

/** An entry of a Machine's `status.preparedTemplates`. */
export function toTemplateKey(namespace: string, configHash: string): string {
  return `${namespace}/${configHash}`
}
