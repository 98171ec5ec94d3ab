"""The private names of Lightning on which `tributary.lightning` relies."""

import sys
from typing import Any

from .._frameworks.contract import Contract

RESULT = "trainer.connectors.logger_connector.result"
# The loops are private classes, so all of their members that the adapter uses are listed.
CONTRACT = Contract(
    "tributary.lightning",
    oldest="2.5",
    newest="2.6",
    names={
        "Trainer": ("_accelerator_connector", "_checkpoint_connector", "_data_connector", "_logger_connector"),
        "strategy": ("_root_device", "optimizer_state", "process_dataloader", "setup_environment", "setup_optimizers"),
        "_accelerator_connector": ("_layer_sync", "cluster_environment", "is_distributed", "use_distributed_sampler"),
        "_checkpoint_connector": (
            "_hpc_resume_path",
            "_parse_ckpt_path",
            "_restore_modules_and_callbacks",
            "restore_training_state",
        ),
        "_data_connector": ("prepare_data",),
        "_logger_connector": (
            "_callback_metrics",
            "_current_fx",
            "_first_loop_iter",
            "_logged_metrics",
            "_progress_bar_metrics",
            "callback_metrics",
            "log_metrics",
            "logged_metrics",
            "on_batch_end",
            "reset_results",
            "should_update_logs",
            "update_train_step_metrics",
        ),
        "fit_loop": (
            "_can_stop_early",
            "_data_fetcher",
            "_should_accumulate",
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
            "_should_accumulate",
            "_should_check_val_fx",
            "advance",
            "automatic_optimization",
            "batch_idx",
            "batch_progress",
            "on_advance_end",
            "update_lr_schedulers",
            "val_loop",
        ),
        "val_loop": (
            "_combined_loader",
            "_evaluation_step",
            "_is_sequential",
            "_max_batches",
            "_on_evaluation_epoch_end",
            "_results",
            "_seen_batches_per_dataloader",
            "_stage",
            "batch_progress",
            "max_batches",
            "on_run_end",
            "on_run_start",
            "reset",
            "run",
            "setup_data",
        ),
        "CombinedLoader": ("_flattened",),
        "EarlyStopping": ("_evaluate_stopping_criteria", "best_score", "wait_count"),
        "loops.evaluation_loop": ("_parse_num_batches",),
        RESULT: ("_distributed_is_initialized",),
        "ModelCheckpoint": (
            "_every_n_train_steps",
            "_fs",
            "_last_checkpoint_saved",
            "_last_global_step_saved",
            "best_k_models",
            "check_monitor_top_k",
            "current_score",
            "file_exists",
        ),
        "LightningModule": ("_current_fx_name",),
        "Timer": ("_offset", "time_elapsed"),
        "ExperimentWriter": ("_check_log_dir_exists", "metrics_file_path", "metrics_keys"),
        "_ResultCollection": ("_forked_name", "batch", "dataloader_idx", "metrics", "update_metrics", "valid_items"),
        "_ResultMetric": ("_forward_cache", "cumulated_batch_size", "has_reset", "is_tensor", "meta", "value"),
        "Metric": ("_cache", "_computed", "_defaults", "_is_synced", "_reductions", "_update_count", "metric_state"),
        "loggers.utilities": ("_log_hyperparams",),
        "trainer.call": ("_call_callback_hooks", "_call_lightning_module_hook"),
    },
)
DEFERRED_SAVES = CONTRACT._replace(oldest="2.6", names={"ModelCheckpoint": ("_defer_save_until_validation",)})
EVALUATION = Contract(
    "divide_evaluation",
    oldest=CONTRACT.oldest,
    newest=CONTRACT.newest,
    names={
        "test_loop": ("_build_kwargs", "_build_step_args_from_hook_kwargs", "num_dataloaders"),
        "LightningModule": ("_on_before_batch_transfer",),
        "Metric": ("_forward_cache",),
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
    owners: dict[str, object] = {label: None if part is None else type(part) for label, part in parts.items()}
    for module, names in (
        (package, ("LightningModule",)),
        (f"{package}.callbacks", ("EarlyStopping", "ModelCheckpoint", "Timer")),
        (f"{package}.utilities", ("CombinedLoader",)),
        (f"{package}.loggers.csv_logs", ("ExperimentWriter",)),
        (f"{package}.{RESULT}", ("_ResultCollection", "_ResultMetric")),
        ("torchmetrics", ("Metric",)),
    ):
        owners.update({name: getattr(sys.modules.get(module), name, None) for name in names})
    modules = "loggers.utilities", "loops.evaluation_loop", "trainer.call", RESULT
    owners.update({name: sys.modules.get(f"{package}.{name}") for name in modules})
    CONTRACT.check(package.partition(".")[0], owners)
    if not sys.modules[package].__version__.startswith("2.5."):
        DEFERRED_SAVES.check(package.partition(".")[0], owners)


def check_evaluation(trainer: Any) -> None:
    """As `check_lightning`, for the names that a divided evaluation needs."""
    package, metrics = sys.modules[package_of(trainer)], sys.modules["torchmetrics"]
    owners = (package.LightningModule, metrics.Metric, metrics.MetricCollection)
    classes = {"test_loop": type(trainer.test_loop), **{cls.__name__: cls for cls in owners}}
    EVALUATION.check(package.__name__.partition(".")[0], classes)
