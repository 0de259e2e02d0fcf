/** Predicts the effects of a dry run. The controllers' rules are loaded on first use. */
import type { Foresight } from '../../lib/fleet/foresight.ts'

let loading: Promise<Foresight> | undefined

export const foresight: Foresight = async (change, store) => {
  loading ??= import('../../controllers/foresight/index.ts').then(({ createPredictor: createForesight }) =>
    createForesight(),
  )
  return (await loading)(change, store)
}
