export * from '../../../controllers/diagnosis/explain/unit.ts'
export type { Explanation } from '../../../lib/diagnosis/report.ts'
