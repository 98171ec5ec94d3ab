"""Code that the adapters for Hugging Face's Trainer and for Lightning share."""
