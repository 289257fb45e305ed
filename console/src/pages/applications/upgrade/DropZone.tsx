import { FolderOpen, FolderUp } from "lucide-react";
import { useRef, useState, type ChangeEvent, type DragEvent, type ReactNode } from "react";
import { Button } from "../../../components";
import { directorySource, droppedSource, filesSource, type Source } from "./source";

interface DropZoneProps {
  /** The name of the current selection, if there is one. */
  chosen?: string;
  disabledReason?: string;
  /** Receives a function that creates the new source from the current one. It must call the function at once. */
  onChoose: (create: (previous?: Source) => Source | Promise<Source>) => void;
}

/** Lets the user choose or drop a package's directory or files. */
export function DropZone({ chosen, disabledReason, onChoose }: DropZoneProps): ReactNode {
  const directoryInput = useRef<HTMLInputElement>(null);
  const filesInput = useRef<HTMLInputElement>(null);
  const [isDragging, setIsDragging] = useState(false);
  const choose = ({ target }: ChangeEvent<HTMLInputElement>, create: typeof filesSource): void => {
    const files = Array.from(target.files ?? []);
    // Clearing the input lets the user choose the same package again after a rebuild.
    target.value = "";
    onChoose((previous) => create(files, previous));
  };
  const drag = (event: DragEvent, isOver: boolean): void => {
    event.preventDefault();
    setIsDragging(isOver && disabledReason === undefined);
  };
  return (
    <div
      role="group"
      aria-label="Package"
      className={`app-drop${chosen === undefined ? "" : " app-drop-filled"}${isDragging ? " app-drop-active" : ""}`}
      onDragOver={(event) => drag(event, true)}
      onDragLeave={(event) => drag(event, false)}
      onDrop={(event) => {
        drag(event, false);
        if (disabledReason === undefined && event.dataTransfer.types.includes("Files")) {
          onChoose((previous) => droppedSource(event.dataTransfer, previous));
        }
      }}
    >
      {chosen === undefined ? (
        <>
          <FolderUp size={32} strokeWidth={1.5} className="text-info" aria-hidden />
          <h2>Choose the package’s directory, or drop it here</h2>
          <p className="muted">
            A package is a directory with <code>manifest.toml</code> and the WebAssembly module that it names. Your
            browser may ask to upload all files, but the console reads only the manifest, the module and the schemas.
            Nothing changes until you have reviewed the dry run.
          </p>
        </>
      ) : (
        <>
          <FolderOpen size={18} className="text-info" aria-hidden />
          <code className="truncate">{chosen}</code>
        </>
      )}
      <div className="row">
        <Button
          variant={chosen === undefined ? "primary" : "default"}
          disabledReason={disabledReason}
          onClick={() => directoryInput.current?.click()}
        >
          Choose directory
        </Button>
        <Button disabledReason={disabledReason} onClick={() => filesInput.current?.click()}>
          Choose files
        </Button>
      </div>
      <input
        ref={directoryInput}
        type="file"
        hidden
        {...{ webkitdirectory: "" }}
        onChange={(event) => choose(event, directorySource)}
      />
      <input ref={filesInput} type="file" hidden multiple onChange={(event) => choose(event, filesSource)} />
    </div>
  );
}
