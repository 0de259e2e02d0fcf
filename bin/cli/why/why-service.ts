export * from '../../../controllers/diagnosis/explain/service.ts'
export type { ReadyEndpoint } from '../../../lib/diagnosis/report.ts'
