"""The private names of Lightning on which `tributary.lightning` relies."""

import sys
from typing import Any

from .._base.guard import guarded
from .._frameworks.contract import Contract

# The loops are private classes, so all of their members that the adapter uses are listed.
CONTRACT = Contract(
    "tributary.lightning",
    oldest="2.5",
    newest="2.6",
    names={
        "Trainer": ("_accelerator_connector", "_checkpoint_connector", "_data_connector", "_logger_connector"),
        "strategy": ("_root_device", "optimizer_state", "process_dataloader", "setup_environment", "setup_optimizers"),
        "_accelerator_connector": ("_layer_sync", "cluster_environment", "use_distributed_sampler"),
        "_checkpoint_connector": (
            "_hpc_resume_path",
            "_parse_ckpt_path",
            "_restore_modules_and_callbacks",
            "restore_training_state",
        ),
        "_data_connector": ("prepare_data",),
        "_logger_connector": ("_callback_metrics", "_logged_metrics", "log_metrics", "reset_results"),
        "fit_loop": (
            "_can_stop_early",
            "_data_fetcher",
            "epoch_progress",
            "on_advance_end",
            "on_advance_start",
            "on_iteration_done",
            "on_run_end",
            "on_run_start",
            "run",
            "setup_data",
            "skip",
        ),
        "epoch_loop": (
            "_batches_that_stepped",
            "_results",
            "_should_check_val_fx",
            "advance",
            "automatic_optimization",
            "batch_idx",
            "batch_progress",
            "on_advance_end",
            "update_lr_schedulers",
            "val_loop",
        ),
        "val_loop": ("on_run_end", "on_run_start", "run"),
        "ModelCheckpoint": ("_fs", "_last_checkpoint_saved", "_last_global_step_saved", "file_exists"),
        "ExperimentWriter": ("_check_log_dir_exists", "metrics_file_path", "metrics_keys"),
        "loggers.utilities": ("_log_hyperparams",),
    },
)
# The adapter copies these attributes only if it finds them.
KEPT_STATE = Contract(
    "the same checkpoints and logs after a failure",
    oldest=CONTRACT.oldest,
    newest=CONTRACT.newest,
    names={
        "ModelCheckpoint": ("best_k_models", "current_score"),
        "Timer": ("_offset", "time_elapsed"),
        "_ResultMetric": ("_computed", "_forward_cache", "cumulated_batch_size", "has_reset", "is_tensor", "value"),
    },
)
DEFERRED_SAVES = KEPT_STATE._replace(oldest="2.6", names={"ModelCheckpoint": ("_defer_save_until_validation",)})
EVALUATION = Contract(
    "divide_evaluation",
    oldest=CONTRACT.oldest,
    newest=CONTRACT.newest,
    names={
        "test_loop": (
            "_build_kwargs",
            "_build_step_args_from_hook_kwargs",
            "_combined_loader",
            "_evaluation_step",
            "_is_sequential",
            "_results",
            "max_batches",
            "num_dataloaders",
            "reset",
        ),
        "LightningModule": ("_current_fx_name", "_on_before_batch_transfer"),
        "CombinedLoader": ("_flattened",),
        "Metric": ("_computed", "_defaults", "_forward_cache", "_reductions", "_update_count", "metric_state"),
        "MetricCollection": ("_enable_compute_groups", "_groups_checked"),
    },
)


def package_of(trainer: Any) -> str:
    """Returns "lightning.pytorch" or "pytorch_lightning", whichever the trainer comes from."""
    modules = (cls.__module__ for cls in reversed(type(trainer.fit_loop).__mro__))
    return next(module.rpartition(".loops")[0] for module in modules if ".loops" in module)


def check_lightning(trainer: Any) -> None:
    """Raises `Invalid` if the trainer's Lightning lacks a name of the contract."""
    package = package_of(trainer)
    parts = {name: getattr(trainer, name, None) for name in ("strategy", *CONTRACT.names["Trainer"])}
    parts.update(Trainer=trainer, fit_loop=trainer.fit_loop, epoch_loop=getattr(trainer.fit_loop, "epoch_loop", None))
    parts["val_loop"] = getattr(parts["epoch_loop"], "val_loop", None)
    classes = {label: None if part is None else type(part) for label, part in parts.items()}
    classes["ModelCheckpoint"] = sys.modules[package].callbacks.ModelCheckpoint
    classes["ExperimentWriter"] = getattr(sys.modules.get(f"{package}.loggers.csv_logs"), "ExperimentWriter", None)
    CONTRACT.check(
        package.partition(".")[0], {**classes, "loggers.utilities": sys.modules.get(f"{package}.loggers.utilities")}
    )


@guarded
def check_kept_state(trainer: Any) -> None:
    """Warns if the trainer's Lightning lacks a name of the state that the job keeps."""
    package = package_of(trainer)
    results = sys.modules.get(f"{package}.trainer.connectors.logger_connector.result")
    classes = {name: getattr(sys.modules[package].callbacks, name, None) for name in ("ModelCheckpoint", "Timer")}
    classes["_ResultMetric"] = getattr(results, "_ResultMetric", None)
    KEPT_STATE.warn(package.partition(".")[0], classes)
    if not sys.modules[package].__version__.startswith("2.5."):
        DEFERRED_SAVES.warn(package.partition(".")[0], classes)


def check_evaluation(trainer: Any) -> None:
    """As `check_lightning`, for the names that a divided evaluation needs."""
    package, metrics = sys.modules[package_of(trainer)], sys.modules["torchmetrics"]
    owners = (package.LightningModule, package.utilities.CombinedLoader, metrics.Metric, metrics.MetricCollection)
    classes = {"test_loop": type(trainer.test_loop), **{cls.__name__: cls for cls in owners}}
    EVALUATION.check(package.__name__.partition(".")[0], classes)
