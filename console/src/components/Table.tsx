import { Fragment, type ReactNode } from "react";

export interface Column<T> {
  header: string;
  cell: (row: T) => ReactNode;
  /** `number` aligns to the right. `actions` also hides the header. `wide` takes the spare width, and truncates. */
  kind?: "number" | "actions" | "nowrap" | "wide";
}

interface TableProps<T> {
  /** The table's accessible name. */
  label: string;
  columns: Column<T>[];
  rows: readonly T[];
  rowKey: (row: T, position: number) => string | number;
  /** Shown instead of a table without rows. */
  empty?: ReactNode;
  /** Returns the content of a full-width row below `row`, if it has one. */
  detail?: (row: T) => ReactNode;
}

export function Table<T>({ label, columns, rows, rowKey, empty, detail }: TableProps<T>): ReactNode {
  if (rows.length === 0 && empty) {
    return empty;
  }
  const classOf = ({ kind }: Column<T>): string | undefined => kind && `cell-${kind}`;
  return (
    <table className="table" aria-label={label}>
      <thead>
        <tr>
          {columns.map((column) => (
            <th key={column.header} scope="col" className={classOf(column)}>
              {column.kind === "actions" ? <span className="visually-hidden">{column.header}</span> : column.header}
            </th>
          ))}
        </tr>
      </thead>
      <tbody>
        {rows.map((row, position) => {
          const content = detail?.(row);
          return (
            <Fragment key={rowKey(row, position)}>
              <tr>
                {columns.map((column) => (
                  <td key={column.header} className={classOf(column)}>
                    {column.cell(row)}
                  </td>
                ))}
              </tr>
              {content && (
                <tr className="table-detail">
                  <td colSpan={columns.length}>{content}</td>
                </tr>
              )}
            </Fragment>
          );
        })}
      </tbody>
    </table>
  );
}
