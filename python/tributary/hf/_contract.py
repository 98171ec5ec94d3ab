"""The private names of transformers on which `tributary.hf` relies."""

import transformers

from .._frameworks.contract import Contract

CONTRACT = Contract(
    "tributary.hf",
    oldest="5.27",
    newest="5.27",
    names={
        "Trainer": (
            # The adapter replaces these methods.
            "_inner_training_loop",
            "_load_from_checkpoint",
            "_save",
            "_save_checkpoint",
            "_save_optimizer_and_scheduler",
            "_save_rng_state",
            "_save_scaler",
            "create_accelerator_and_postprocess",
            # It writes these attributes.
            "_created_lr_scheduler",
            "_globalstep_last_logged",
            "_total_loss_scalar",
            "current_gradient_accumulation_steps",
            # With this attribute, the summary of a resumed training covers only its own steps, as a round's must.
            "_initial_global_step",
            # It reads or calls these, or looks for them in subclasses.
            "_evaluate",
            "_finish_current_push",
            "_get_collator_with_removed_columns",
            "_get_dataloader",
            "_get_train_sampler",
            "_load_best_model",
            "_maybe_log_save_evaluate",
            "_memory_tracker",
            "_prepare_inputs",
            "_remove_unused_columns",
            "_train_batch_size",
            "_wrap_model",
        ),
        "TrainingArguments": ("_n_gpu", "_setup_devices"),
    },
)
COUNTING_TOKENS = Contract(
    "include_num_input_tokens_seen",
    oldest=CONTRACT.oldest,
    newest=CONTRACT.newest,
    names={"Trainer": ("_initial_num_input_tokens_seen", "_track_num_input_tokens")},
)


def check_transformers(contract: Contract = CONTRACT) -> None:
    """Raises `Invalid` if the installed transformers lacks a name of the contract."""
    contract.check("transformers", {label: getattr(transformers, label) for label in contract.names})
